package normalize_test

import (
	"bytes"
	"fmt"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

// FuzzUploads checks that two uploads have the same fingerprint if and only if
// they have the same parts.
func FuzzUploads(f *testing.F) {
	f.Add("a", "1", "b.txt", "x", "a", "1", "b.txt", "x")
	f.Add("a", "1", "b.txt", "x", "a", "1x", "b.txt", "")
	f.Add("a", "--x", "b", "\r\n--x--\r\n", "a", "--x\r\n", "b", "--x--\r\n")
	f.Add("é", "é", "\xff", "\x00", "é", "é", "\xfe", "\x00")
	f.Add("a;b=c", "", "c", "", "a", "", "b=c", "")
	f.Add("a", "1", "", "{}", "a", "1", "", "{ }")
	f.Add("A", "1", "B", "", "a", "1", "b", "")
	f.Fuzz(func(t *testing.T, nameA, valueA, fileA, bytesA, nameB, valueB, fileB, bytesB string) {
		if strings.ContainsAny(nameA+fileA+nameB+fileB, "%\r\n") {
			return // multipart.Writer escapes these ambiguously
		}
		print := func(name, value, file, content string) fingerprint.Print {
			var body bytes.Buffer
			w := multipart.NewWriter(&body)
			w.WriteField(name, value)
			part, err := w.CreateFormFile("file", file)
			if err != nil {
				t.Fatal(err)
			}
			part.Write([]byte(content))
			w.Close()
			r := httptest.NewRequest("POST", "/", nil)
			r.Header.Set("Content-Type", w.FormDataContentType())
			p, err := httpguard.Fingerprint(new(fingerprint.Scheme), r, body.Bytes())
			if err != nil {
				t.Fatal(err)
			}
			return p
		}
		same := nameA == nameB && valueA == valueB && fileA == fileB && (bytesA == bytesB)
		if got := print(nameA, valueA, fileA, bytesA) == print(nameB, valueB, fileB, bytesB); got != same {
			t.Errorf("fingerprints equal: got %t, want %t", got, same)
		}
	})
}

// A field that cannot be normalized makes the whole body not comparable. Files
// are always compared byte for byte, so a different file is a mismatch.
func TestOpaquePartIsNotComparable(t *testing.T) {
	for name, c := range map[string]struct{ part, problem string }{
		"protobuf":     {"Content-Type: application/x-protobuf\r\n\r\n%d", "not-comparable"},
		"invalid JSON": {"Content-Type: application/json\r\n\r\n{%d", "not-comparable"},
		"nested":       {"Content-Type: multipart/mixed; boundary=y\r\n\r\n--y\r\nContent-Type: application/xml\r\n\r\n%d\r\n--y--", "not-comparable"},
		"text":         {"\r\n%d", "mismatch"},
		"JSON":         {"Content-Type: application/json\r\n\r\n%d", "mismatch"},
		"file":         {"Content-Disposition: form-data; name=f; filename=a.pdf\r\nContent-Type: application/pdf\r\n\r\n%d", "mismatch"},
	} {
		t.Run(name, func(t *testing.T) {
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			send := func(n int) guardtest.Answer {
				body := "--x\r\n" + fmt.Sprintf(c.part, n) + "\r\n--x\r\n\r\nlast\r\n--x--"
				r := guardtest.Post(guardtest.EncodedBody{"multipart/mixed; boundary=x", "", body}, "/orders")
				r.Header.Set("Idempotency-Key", "k1")
				return guardtest.Record(s.Handler, r)
			}
			guardtest.IsOrder(t, send(1), false)
			guardtest.IsOrder(t, send(1), true)
			guardtest.WantProblem(t, send(2), http.StatusUnprocessableEntity, c.problem)
		})
	}
}

func TestTruncatedMultipartIsComparedByteForByte(t *testing.T) {
	const first = "--x\r\nContent-Disposition: form-data; name=a\r\n\r\nnot the end: --x--\r\n--xy--\r\n"
	const second = "--x\r\nContent-Disposition: form-data; name=b\r\nContent-Type: text/plain\r\n\r\n2\r\n"
	const nested = "--y\r\nContent-Type: multipart/mixed; boundary=x\r\n\r\n%s\r\n--y--"
	for boundary, layout := range map[string]string{"x": "%s", "y": nested} {
		for n := range len(second) {
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			send := func(key, body string) guardtest.Answer {
				r := guardtest.Post(guardtest.EncodedBody{"multipart/form-data; boundary=" + boundary, "", fmt.Sprintf(layout, body)}, "/orders")
				r.Header.Set("Idempotency-Key", key)
				return guardtest.Record(s.Handler, r)
			}
			guardtest.IsOrder(t, send("complete", first+"--x--\r\n"), false)
			guardtest.WantProblem(t, send("complete", first+second[:n]), http.StatusUnprocessableEntity, "not-comparable")
			guardtest.IsOrder(t, send("truncated", first+second[:n]), false)
			guardtest.IsOrder(t, send("truncated", first+second[:n]), true)
		}
	}
}

func TestEndingsOfCompleteMultipartMatch(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	for i, body := range []string{
		"--x\r\n\r\n1\r\n--x--", "--x\r\n\r\n1\r\n--x--\r\n", "--x\r\n\r\n1\r\n--x-- \t\r\nepilogue", "--x\n\n1\n--x--\n",
	} {
		r := guardtest.Post(guardtest.EncodedBody{"multipart/mixed; boundary=x", "", body}, "/orders")
		r.Header.Set("Idempotency-Key", "k1")
		guardtest.IsOrder(t, guardtest.Record(s.Handler, r), i > 0)
	}
}

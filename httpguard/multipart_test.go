package httpguard

import (
	"bytes"
	"mime/multipart"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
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
			p, err := Fingerprint(new(fingerprint.Scheme), r, body.Bytes())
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

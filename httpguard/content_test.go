package httpguard_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

// The upload templates encode a form with one field and one file as different
// clients do. Their arguments are the boundary and the field value.
const (
	uploadOfBrowser = "--%[1]s\r\nContent-Disposition: form-data; name=\"skuId\"\r\n\r\n%[2]s\r\n" +
		"--%[1]s\r\nContent-Disposition: form-data; name=\"file\"; filename=\"é.txt\"\r\nContent-Type: text/plain\r\n\r\nbytes\r\n\r\n--%[1]s--\r\n"
	uploadOfNet = "--%[1]s\r\nContent-Disposition: form-data; name=skuId\r\n\r\n%[2]s\r\n" +
		"--%[1]s\r\nContent-Type: text/plain\r\nContent-Disposition: form-data; name=file; filename*=utf-8''%%C3%%A9.txt\r\n\r\nbytes\r\n\r\n--%[1]s--\r\n"
	uploadOfOkHTTP = "--%[1]s\r\nContent-Disposition: form-data; name=\"skuId\"\r\nContent-Length: 1\r\n\r\n%[2]s\r\n" +
		"--%[1]s\r\nContent-Disposition: form-data; name=\"file\"; filename=\"é.txt\"\r\nContent-Type: text/plain\r\n" +
		"Content-Transfer-Encoding: binary\r\nContent-Length: 7\r\n\r\nbytes\r\n\r\n--%[1]s--"
	fileOfJSON = "--x\r\nContent-Disposition: form-data; name=f; filename=a.json\r\nContent-Type: application/json\r\n\r\n%s\r\n--x--"
)

// equivalentBodies returns groups of equivalent request bodies in different encodings.
// Bodies in different groups are not equivalent.
func equivalentBodies(t testing.TB) map[string][]encodedBody {
	upload := func(text, boundary, skuId string) encodedBody {
		return encodedBody{"multipart/form-data; boundary=" + boundary, "", fmt.Sprintf(text, strings.Trim(boundary, `"`), skuId)}
	}
	const order, form = `{"skuId":1,"count":2}`, "application/x-www-form-urlencoded"
	wrapped, bare := deflated(t, order)
	return map[string][]encodedBody{
		"JSON": {
			{"application/json", "", order},
			{"application/json; charset=utf-8", "", "{\r\n  \"count\": 2,\r\n  \"skuId\": 1\r\n}\r\n"},
			{`application/json;charset="UTF-8"`, "", "\ufeff" + order},
			{"application/json; utf-8", "", `{"count":2,"skuId":1}`},
			{"application/json", "UTF-8", `{"count":2,"skuId":1}`},
			{"application/json", "gzip", gzipped(t, order, 1)},
			{"application/json", "GZIP", gzipped(t, "\ufeff"+order, 9)},
			{"application/json", "x-gzip, identity", gzipped(t, order, 0)},
			{"application/json", "deflate", wrapped},
			{"application/json", "deflate", bare},
			{"application/json", "deflate, gzip", gzipped(t, wrapped, 5)},
			{"application/json", "gzip", order}, // decompressed by outer middleware
		},
		"other JSON": {{"application/json", "", `{"skuId":1,"count":3}`}, {"application/json", "gzip", gzipped(t, `{"count":3,"skuId":1}`, 5)}},
		"a form": {
			{form, "", "skuId=a+b&note=%C3%A9*~&tag=1&tag=2"},
			{form + "; charset=UTF-8", "", "tag=1&note=%c3%a9%2A%7E&tag=2&skuId=a%20b"},
			{form, "gzip", gzipped(t, "note=%C3%A9*~&skuId=a+b&tag=1&tag=2&", 5)},
			{form + "; utf-8", "utf-8", "note=%C3%A9*~&skuId=a+b&tag=1&tag=2&"},
		},
		"a form with its values in another order": {{form, "", "skuId=a+b&note=%C3%A9*~&tag=2&tag=1"}},
		"a form with a plus":                      {{form, "", "skuId=a%2Bb&note=%C3%A9*~&tag=1&tag=2"}},
		"malformed form":                          {{form, "", `{"discount":"5%"}`}},
		"JSON labeled as a form":                  {{form, "", `{"phone":"+49"}`}},
		"other JSON labeled as a form":            {{form, "", `{"phone":" 49"}`}},
		"an upload": {
			upload(uploadOfBrowser, "----WebKitFormBoundaryA1B2C3", "1"),
			upload(uploadOfBrowser, "------------------------d74496d66958873e", "1"), // curl
			upload(uploadOfBrowser, "4f1c0e3a", "1"),                                 // Python
			upload(uploadOfNet, `"c94d6a3e-8a1d-4f2e"`, "1"),
			upload(uploadOfOkHTTP, "1f1a", "1"),
			{"multipart/form-data; boundary=text", "UTF-8", fmt.Sprintf(uploadOfBrowser, "text", "1")},
			{"multipart/form-data; boundary=zip", "gzip", gzipped(t, fmt.Sprintf(uploadOfBrowser, "zip", "1"), 5)},
		},
		"another upload": {upload(uploadOfBrowser, "1f1a", "2"), upload(uploadOfNet, "1f1b", "2")},
		"an upload of another file": {{"multipart/form-data; boundary=x", "",
			strings.Replace(fmt.Sprintf(uploadOfBrowser, "x", "1"), "bytes", "bites", 1)}},
		"an upload under another name": {{"multipart/form-data; boundary=x", "",
			strings.Replace(fmt.Sprintf(uploadOfBrowser, "x", "1"), "é.txt", "e.txt", 1)}},
		"an upload in another order": {{"multipart/form-data; boundary=x", "", "--x\r\n" +
			"Content-Disposition: form-data; name=\"file\"; filename=\"é.txt\"\r\nContent-Type: text/plain\r\n\r\nbytes\r\n\r\n--x\r\n" +
			"Content-Disposition: form-data; name=\"skuId\"\r\n\r\n1\r\n--x--\r\n"}},
		"a truncated upload": {{"multipart/form-data; boundary=x", "", "--x\r\nContent-Disposition: form-data; name=\"skuId\"\r\n\r\n1"}},
		"parts with JSON in them": {
			{"multipart/related; boundary=x", "", "--x\r\nContent-Type: application/json; charset=utf-8\r\n\r\n{\"a\": 1, \"b\": 2}\r\n--x--"},
			{"multipart/related; boundary=y", "", "--y\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n{\"b\":2,\"a\":1}\r\n--y--"},
		},
		"a file with JSON in it":    {{"multipart/form-data; boundary=x", "", fmt.Sprintf(fileOfJSON, `{"a":1}`)}},
		"a file with the same JSON": {{"multipart/form-data; boundary=x", "", fmt.Sprintf(fileOfJSON, `{"a": 1}`)}},
		"nested multipart": {
			{"multipart/mixed; boundary=x", "", "--x\r\nContent-Type: multipart/mixed; boundary=in\r\n\r\n--in\r\n\r\na\r\n--in--\r\n--x--"},
			{"multipart/mixed; boundary=y", "", "--y\r\nContent-Type: multipart/mixed; boundary=on\r\n\r\n--on\r\n\r\na\r\n--on--\r\n--y--"},
		},
		"no parts":      {{"multipart/mixed; boundary=x", "", "--x--\r\n"}, {"multipart/mixed; boundary=y", "", "--y--"}},
		"text":          {{"text/plain", "", "one tea"}, {"text/plain; charset=utf-8", "gzip", gzipped(t, "one tea", 5)}},
		"text in UTF-8": {{"text/plain", "", "\ufeffone tea"}},
	}
}

func TestEquivalentBodiesShareFingerprint(t *testing.T) {
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		t.Fatal(err)
	}
	prints, keys := map[fingerprint.Print]string{}, map[string]string{}
	for name, same := range equivalentBodies(t) {
		var first fingerprint.Print
		var firstKey string
		for n, p := range same {
			r := p.request("/orders")
			now, err := httpguard.Fingerprint(scheme, r, []byte(p.body))
			if err != nil {
				t.Fatalf("%s, %d: %v", name, n, err)
			}
			key := lockedKey(t, r)
			if n == 0 {
				first, firstKey = now, key
				if other := prints[now]; other != "" {
					t.Errorf("%s has the fingerprint of %s", name, other)
				}
				if other := keys[key]; other != "" {
					t.Errorf("%s is the same submission as %s", name, other)
				}
				prints[now], keys[key] = name, name
			}
			if now != first || key != firstKey {
				t.Errorf("%s, variant %d: %s %s, want %s %s", name, n, now, key, first, firstKey)
			}
		}
	}
}

// End to end, both middlewares recognize a re-encoded body as a duplicate, and
// Idempotent reports a different body as a mismatch.
func TestReencodedBodyIsDuplicate(t *testing.T) {
	all := equivalentBodies(t)
	for _, name := range []string{"JSON", "a form", "an upload"} {
		s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		o := newOrder()
		once := submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{}, o)
		done := make(chan answer)
		for n, p := range all[name] {
			keyed := p.request("/orders")
			keyed.Header.Set("Idempotency-Key", "k1")
			isOrder(t, record(s.handler, keyed), n > 0)
			if n == 0 {
				go func() { done <- record(once, p.request("/orders")) }()
				await(t, o.begun)
				continue
			}
			wantProblem(t, record(once, p.request("/orders")), http.StatusTooManyRequests, "submitted-twice")
		}
		close(o.end)
		await(t, done)
		other := all["another upload"][0].request("/orders")
		other.Header.Set("Idempotency-Key", "k1")
		wantProblem(t, record(s.handler, other), http.StatusUnprocessableEntity, "mismatch")
	}
}

// A client that receives a mismatch may switch to a new key, so mismatch is
// reported only if the requests certainly differ.
func TestOpaqueBodyIsNotComparable(t *testing.T) {
	bomb := gzipped(t, strings.Repeat("0", 1<<20+1), 9)
	parts := "--x" + strings.Repeat("\r\n\r\n\r\n--x", maxParts+1) + "--"
	for name, p := range map[string]encodedBody{
		"brotli":              {"application/json", "br", "\x0b\x05\x80{}\x03"},
		"zstd":                {"multipart/form-data; boundary=x", "zstd", "\x28\xb5\x2f\xfd"},
		"damaged":             {"text/plain", "gzip", bomb[:100]},
		"a bomb":              {"text/plain", "gzip", bomb},
		"many parts":          {"multipart/mixed; boundary=x", "", parts},
		"no boundary":         {"multipart/form-data", "", "--x\r\n\r\n--x--"},
		"malformed form":      {"application/x-www-form-urlencoded", "", "5%"},
		"two media types":     {"text/plain, text/plain", "", "x"},
		"protobuf":            {"application/x-protobuf", "", "\x08\x01"},
		"duplicate JSON name": {"application/json", "gzip", gzipped(t, `{"a":1,"a":2}`, 5)},
	} {
		for _, statuses := range []httpguard.Statuses{httpguard.Draft, httpguard.Accepted} {
			s := newService(t, httpguard.IdempotentConfig{Statuses: statuses}, idempotency.Config{})
			send := func(p encodedBody) answer {
				r := p.request("/orders")
				r.Header.Set("Idempotency-Key", "k1")
				return record(s.handler, r)
			}
			isOrder(t, send(p), false)
			isOrder(t, send(p), true)
			p.body += " "
			a := send(p)
			wantProblem(t, a, map[httpguard.Statuses]int{httpguard.Draft: 422, httpguard.Accepted: 409}[statuses], "not-comparable")
			if t.Failed() {
				t.Fatalf("%s: %d %s", name, a.status, a.body)
			}
		}
	}
}

// The scheme sets the JSON depth limit. Non-strict JSON with a malformed
// Content-Type is left to the handler.
func TestJSONValidationFollowsSchemeAndContentType(t *testing.T) {
	deep := encodedBody{"application/json", "", strings.Repeat("[", 100) + strings.Repeat("]", 100)}
	for depth, fits := range map[int]bool{0: false, 200: true} {
		scheme, err := fingerprint.New(fingerprint.Config{Limits: fingerprint.Limits{Depth: depth}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := httpguard.Fingerprint(scheme, deep.request("/"), []byte(deep.body)); (err == nil) != fits {
			t.Errorf("with a depth of %d: %v", depth, err)
		}
	}
	odd := encodedBody{"application/json; utf-8", "", `{"a":1,"a":2}`}
	now, err := httpguard.Fingerprint(new(fingerprint.Scheme), odd.request("/orders"), []byte(odd.body))
	if was := new(fingerprint.Scheme).Sum([]byte("POST"), []byte("/orders"), nil, nil, []byte(odd.body)); now != was || err != nil {
		t.Errorf("%s, %v; want %s", now, err, was)
	}
}

func TestNormalizeAppliesToJSONFormsAndUploads(t *testing.T) {
	scheme, err := fingerprint.New(fingerprint.Config{Version: "v2", Normalize: func(text []byte) []byte {
		return bytes.ReplaceAll(text, []byte("e\u0301"), []byte("é"))
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []encodedBody{
		{"application/json", "", `{"é":"é"}`},
		{"application/x-www-form-urlencoded", "", "é=é&é=f"},
		{"multipart/form-data; boundary=x", "", "--x\r\nContent-Disposition: form-data; name=\"é\"\r\n\r\né\r\n--x--"},
	} {
		other := p
		other.body = strings.ReplaceAll(p.body, "é", "e\u0301")
		a, err := httpguard.Fingerprint(scheme, p.request("/"), []byte(p.body))
		b, err2 := httpguard.Fingerprint(scheme, other.request("/"), []byte(other.body))
		if a != b || err != nil || err2 != nil {
			t.Errorf("%s: %s and %s, %v, %v", p.contentType, a, b, err, err2)
		}
	}
}

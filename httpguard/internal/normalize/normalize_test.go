package normalize_test

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

func TestEquivalentBodiesShareFingerprint(t *testing.T) {
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		t.Fatal(err)
	}
	prints, keys := map[fingerprint.Print]string{}, map[string]string{}
	for name, same := range guardtest.EquivalentBodies(t) {
		var first fingerprint.Print
		var firstKey string
		for n, p := range same {
			r := guardtest.Post(p, "/orders")
			now, err := httpguard.Fingerprint(scheme, r, []byte(p.Body))
			if err != nil {
				t.Fatalf("%s, %d: %v", name, n, err)
			}
			key := guardtest.LockedKey(t, r)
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
	all := guardtest.EquivalentBodies(t)
	for _, name := range []string{"JSON", "a form", "an upload"} {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		o := guardtest.NewOrder()
		once := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{}, o)
		done := make(chan guardtest.Answer)
		for n, p := range all[name] {
			keyed := guardtest.Post(p, "/orders")
			keyed.Header.Set("Idempotency-Key", "k1")
			guardtest.IsOrder(t, guardtest.Record(s.Handler, keyed), n > 0)
			if n == 0 {
				go func() { done <- guardtest.Record(once, guardtest.Post(p, "/orders")) }()
				guardtest.Await(t, o.Begun)
				continue
			}
			guardtest.WantProblem(t, guardtest.Record(once, guardtest.Post(p, "/orders")), http.StatusTooManyRequests, "submitted-twice")
		}
		close(o.End)
		guardtest.Await(t, done)
		other := guardtest.Post(all["another upload"][0], "/orders")
		other.Header.Set("Idempotency-Key", "k1")
		guardtest.WantProblem(t, guardtest.Record(s.Handler, other), http.StatusUnprocessableEntity, "mismatch")
	}
}

// A client that receives a mismatch may switch to a new key, so mismatch is
// reported only if the requests certainly differ.
func TestOpaqueBodyIsNotComparable(t *testing.T) {
	bomb := guardtest.Gzipped(t, strings.Repeat("0", 1<<20+1), 9)
	parts := "--x" + strings.Repeat("\r\n\r\n\r\n--x", guardtest.MaxParts+1) + "--"
	for name, p := range map[string]guardtest.EncodedBody{
		"brotli":              {"application/json", "br", "\x0b\x05\x80{}\x03"},
		"zstd":                {"multipart/form-data; boundary=x", "zstd", "\x28\xb5\x2f\xfd"},
		"damaged":             {"text/plain", "gzip", bomb[:100]},
		"a bomb":              {"text/plain", "gzip", bomb},
		"many parts":          {"multipart/mixed; boundary=x", "", parts},
		"no boundary":         {"multipart/form-data", "", "--x\r\n\r\n--x--"},
		"malformed form":      {"application/x-www-form-urlencoded", "", "5%"},
		"two media types":     {"text/plain, text/plain", "", "x"},
		"protobuf":            {"application/x-protobuf", "", "\x08\x01"},
		"duplicate JSON name": {"application/json", "gzip", guardtest.Gzipped(t, `{"a":1,"a":2}`, 5)},
	} {
		for _, statuses := range []httpguard.Statuses{httpguard.Draft, httpguard.Accepted} {
			s := guardtest.NewService(t, httpguard.IdempotentConfig{Statuses: statuses}, idempotency.Config{})
			send := func(p guardtest.EncodedBody) guardtest.Answer {
				r := guardtest.Post(p, "/orders")
				r.Header.Set("Idempotency-Key", "k1")
				return guardtest.Record(s.Handler, r)
			}
			guardtest.IsOrder(t, send(p), false)
			guardtest.IsOrder(t, send(p), true)
			p.Body += " "
			a := send(p)
			guardtest.WantProblem(t, a, map[httpguard.Statuses]int{httpguard.Draft: 422, httpguard.Accepted: 409}[statuses], "not-comparable")
			if t.Failed() {
				t.Fatalf("%s: %d %s", name, a.Status, a.Body)
			}
		}
	}
}

// The scheme sets the JSON depth limit. Non-strict JSON with a malformed
// Content-Type is left to the handler.
func TestJSONValidationFollowsSchemeAndContentType(t *testing.T) {
	deep := guardtest.EncodedBody{"application/json", "", strings.Repeat("[", 100) + strings.Repeat("]", 100)}
	for depth, fits := range map[int]bool{0: false, 200: true} {
		scheme, err := fingerprint.New(fingerprint.Config{Limits: fingerprint.Limits{Depth: depth}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := httpguard.Fingerprint(scheme, guardtest.Post(deep, "/"), []byte(deep.Body)); (err == nil) != fits {
			t.Errorf("with a depth of %d: %v", depth, err)
		}
	}
	odd := guardtest.EncodedBody{"application/json; utf-8", "", `{"a":1,"a":2}`}
	now, err := httpguard.Fingerprint(new(fingerprint.Scheme), guardtest.Post(odd, "/orders"), []byte(odd.Body))
	if was := new(fingerprint.Scheme).Sum([]byte("POST"), []byte("/orders"), nil, nil, []byte(odd.Body)); now != was || err != nil {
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
	for _, p := range []guardtest.EncodedBody{
		{"application/json", "", `{"é":"é"}`},
		{"application/x-www-form-urlencoded", "", "é=é&é=f"},
		{"multipart/form-data; boundary=x", "", "--x\r\nContent-Disposition: form-data; name=\"é\"\r\n\r\né\r\n--x--"},
	} {
		other := p
		other.Body = strings.ReplaceAll(p.Body, "é", "e\u0301")
		a, err := httpguard.Fingerprint(scheme, guardtest.Post(p, "/"), []byte(p.Body))
		b, err2 := httpguard.Fingerprint(scheme, guardtest.Post(other, "/"), []byte(other.Body))
		if a != b || err != nil || err2 != nil {
			t.Errorf("%s: %s and %s, %v, %v", p.ContentType, a, b, err, err2)
		}
	}
}

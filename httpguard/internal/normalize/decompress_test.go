package normalize_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

// rawDeflateRequest returns a request with key k1 whose body expands to size
// bytes, the last of which is last.
//
// The body is a single block with the fixed codes of RFC 1951, so that the decompressor
// has consumed all of it on reaching its limit. Package flate promises no such layout.
func rawDeflateRequest(size int, last byte) *http.Request {
	const (
		finalFixedBlock = "110"
		repeat258       = "11000101" + "00000" // length 258, distance 1
		endOfBlock      = "0000000"
	)
	literal := func(c byte) string { return fmt.Sprintf("%08b", 0x30+c) }
	middle := size - 2
	bits := finalFixedBlock + literal('a') + strings.Repeat(repeat258, middle/258) +
		strings.Repeat(literal('a'), middle%258) + literal(last) + endOfBlock
	body := make([]byte, (len(bits)+7)/8)
	for i := range len(bits) {
		body[i/8] |= (bits[i] - '0') << (i % 8)
	}
	r := guardtest.Post(guardtest.EncodedBody{"text/plain", "deflate", string(body)}, "/orders")
	r.Header.Set("Idempotency-Key", "k1")
	return r
}

func TestDeflateBodyIsNeverTruncated(t *testing.T) {
	for size, problem := range map[int]string{1 << 20: "mismatch", 1<<20 + 1: "not-comparable", 1<<20 + 101: "not-comparable"} {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		guardtest.IsOrder(t, guardtest.Record(s.Handler, rawDeflateRequest(size, 'x')), false)
		guardtest.IsOrder(t, guardtest.Record(s.Handler, rawDeflateRequest(size, 'x')), true)
		guardtest.WantProblem(t, guardtest.Record(s.Handler, rawDeflateRequest(size, 'y')), http.StatusUnprocessableEntity, problem)
	}
}

func TestRecordOfTruncatedBodyIsReplayed(t *testing.T) {
	const size = 1<<20 + 101
	stored := func(*fingerprint.Scheme, *http.Request, []byte) (fingerprint.Print, error) {
		return "v1:d06995b2debf96ec3c6a39c66b3c160b0e50463b3a9e7559a4a9a1d3b926d38b", nil // computed by commit 9c63929
	}
	s := guardtest.NewService(t, httpguard.IdempotentConfig{Fingerprint: stored}, idempotency.Config{})
	guardtest.IsOrder(t, guardtest.Record(s.Handler, rawDeflateRequest(size, 'x')), false)
	_, current := s.Instance(httpguard.IdempotentConfig{}, idempotency.Config{}, clock.NewSkewed(1))
	guardtest.IsOrder(t, guardtest.Record(current, rawDeflateRequest(size, 'x')), true)
	if runs := s.Runs.Load(); runs != 1 {
		t.Errorf("%d runs, want 1", runs)
	}
}

func TestDecompressLimitsLayers(t *testing.T) {
	s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
	post := func(body string, layers int) guardtest.Answer {
		for range layers {
			body = guardtest.Gzipped(t, body, 1)
		}
		r := guardtest.Post(guardtest.EncodedBody{"text/plain", "identity" + strings.Repeat(", gzip", layers), body}, "/orders")
		r.Header.Set("Idempotency-Key", "k1")
		return guardtest.Record(s.Handler, r)
	}
	guardtest.IsOrder(t, post("one tea", 0), false)
	for layers := 1; layers <= guardtest.MaxCodings; layers++ {
		guardtest.IsOrder(t, post("one tea", layers), true)
		guardtest.WantProblem(t, post("two teas", layers), http.StatusUnprocessableEntity, "mismatch")
	}
	guardtest.WantProblem(t, post("one tea", guardtest.MaxCodings+1), http.StatusUnprocessableEntity, "not-comparable")
}

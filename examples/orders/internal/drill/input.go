package drill

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"strings"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// bodies returns request bodies and their expected responses. All are sent with
// the same idempotency key, which rejected requests must not consume.
func bodies() []struct {
	what, kind, body string
	status           int
	problem, says    string
} {
	const kind = "application/json"
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	w.Write([]byte(one))
	w.Close()
	return []struct {
		what, kind, body string
		status           int
		problem, says    string
	}{
		{"a form", "application/x-www-form-urlencoded", "productId=42&quantity=1", 415, "not-json", "want application/json"},
		{"no Content-Type", "", one, 415, "not-json", "want application/json"},
		{"gzip with Content-Encoding", kind + " gzip", zipped.String(), 415, "not-json", "not compressed"},
		{"gzip without Content-Encoding", kind, zipped.String(), 400, "bad-order", "invalid JSON"},
		{"an empty body", kind, "", 400, "bad-order", "invalid JSON"},
		{"an array", kind, "[" + one + "]", 400, "bad-order", "want an object"},
		{"null", kind, "null", 400, "bad-order", "want an object"},
		{"truncated JSON", kind, one[:20], 400, "bad-order", "invalid JSON"},
		{"UTF-16", kind, "\xff\xfe{\x00}\x00", 400, "bad-order", "invalid JSON"},
		{"a duplicate field", kind, `{"productId":42,"quantity":1,"quantity":2}`, 400, "bad-order", "duplicate"},
		{"an unknown field", kind, `{"productId":42,"quantity":1,"gift":true}`, 400, "bad-order", `"field":"gift"`},
		{"a field in upper case", kind, `{"productID":42,"quantity":1}`, 400, "bad-order", "productId"},
		{"no quantity", kind, `{"productId":42}`, 400, "bad-order", "quantity"},
		{"quantity 0", kind, `{"productId":42,"quantity":0}`, 400, "bad-order", "1 to 100"},
		{"quantity 101", kind, `{"productId":42,"quantity":101}`, 400, "bad-order", "1 to 100"},
		{"quantity 1.5", kind, `{"productId":42,"quantity":1.5}`, 400, "bad-order", "1 to 100"},
		{"quantity -1", kind, `{"productId":42,"quantity":-1}`, 400, "bad-order", "1 to 100"},
		{"quantity null", kind, `{"productId":42,"quantity":null}`, 400, "bad-order", "1 to 100"},
		{"product 1e30", kind, `{"productId":1e30,"quantity":1}`, 400, "bad-order", `"field":"productId"`},
		{"a product of 20 digits", kind, `{"productId":99999999999999999999,"quantity":1}`, 400, "bad-order", `"field":"productId"`},
		{"a non-numeric product ID", kind, `{"productId":"shoe","quantity":1}`, 400, "bad-order", `"field":"productId"`},
		{"a coupon of 65 bytes", kind, `{"productId":42,"quantity":1,"couponId":"` + strings.Repeat("x", 65) + `"}`, 400, "bad-order", "64 bytes"},
		{"a coupon with a zero byte", kind, `{"productId":42,"quantity":1,"couponId":"\u0000"}`, 400, "bad-order", `"field":"couponId"`},
		{"an empty coupon", kind, `{"productId":42,"quantity":1,"couponId":""}`, 400, "bad-order", "or null"},
		{"17 KiB", kind, `{"productId":42,"quantity":1,"couponId":"` + strings.Repeat("x", 17<<10) + `"}`, 413, "too-large", "16384"},
		{"an unknown product", kind, `{"productId":7,"quantity":1}`, 404, "no-such-product", "7"},
		// The remaining bodies all describe the same order.
		{"as documented", kind, one, 201, "", "o"},
		{"reordered fields, 1.0, charset", kind + "; charset=utf-8", `{"couponId":null, "addressVersion":"3", "quantity":1.0, "productId":42}`, 201, "", "o"},
		{"numbers as strings", kind, `{"productId":"42","quantity":"1","addressVersion":"3"}`, 201, "", "o"},
		{"a byte order mark", kind, "\xef\xbb\xbf" + one, 201, "", "o"},
	}
}

// badInput checks the responses to invalid and unusual bodies, headers and
// paths.
func badInput(s *stage) {
	s.stock(42, 5)
	i := s.start()
	for _, b := range bodies() {
		var a response
		s.until("the service responds to "+b.what, func() bool {
			kind, zipped := strings.CutSuffix(b.kind, " gzip")
			header := http.Header{"X-User": {"u1001"}, "Idempotency-Key": {"req-001"}}
			if kind != "" {
				header.Set("Content-Type", kind)
			}
			if zipped {
				header.Set("Content-Encoding", "gzip")
			}
			a = s.send(http.MethodPost, "http://"+i.Addr+"/orders", header, b.body)
			return a.status != http.StatusServiceUnavailable
		})
		if a.status != b.status || a.problem() != b.problem || !strings.Contains(a.body, b.says) {
			failf("%s: %d %s %s, want %d %s with %q", b.what, a.status, a.problem(), a.body, b.status, b.problem, b.says)
		}
	}
	for user, key := range map[string]string{"": "req-001", strings.Repeat("u", 65): "req-001", "a\xff": "req-001"} {
		if a := s.order(i, user, key, one); a.status != 401 {
			failf("the user %q: %d %s, want 401", user, a.status, a.body)
		}
	}
	if a := s.order(i, "u1001", "two keys", one); a.status != 400 || a.problem() != "key-invalid" {
		failf("a key with a space: %d %s", a.status, a.body)
	}
	for path, status := range map[string]int{
		"/orders/o1": 404, "/orders?key=none": 404, "/orders?key=req-001": 200, "/stock/42": 200, "/stock/shoe": 404,
		"/stock/99999999999999999999": 404, "/stock/9223372036854775808": 404,
		"/orders/%00": 404, "/healthz": 200, "/readyz": 200, "/nothing": 404,
	} {
		if a := s.ask(http.MethodGet, "http://"+i.Addr+path, "u1001", "", ""); a.status != status {
			failf("GET %s: %d %s, want %d", path, a.status, a.body, status)
		}
	}
	s.settled(1, 1)
	s.logf("%d request bodies got the expected responses; 1 order", len(bodies()))
}

// memoryLock shows that per-process locks oversell. It simulates them by giving
// each instance private lock nodes.
func memoryLock(s *stage) {
	s.exec(unconstrained)
	s.stock(42, 1)
	s.strict()
	var answers []<-chan response
	for n := range 3 {
		private, err := local.New(s.ctx, s.DSN)
		must(err)
		defer private.Close()
		i := s.start("-without", "constraint,fence", "-locks", private.LockURLs(), "-at", "inserted", "-do", "stop")
		answers = append(answers, s.async(func() response { return s.orderWithRetry(i, fmt.Sprintf("u%d", n), "req-001", one) }))
		s.reached(i)
	}
	for n, i := range s.instances { // every instance is now paused inside its transaction
		must(proc.Continue(i.Process()))
		<-answers[n]
	}
	if n := s.sold(); n != len(s.instances) {
		failf("sold %d items from a stock of 1, want %d (one per instance)", n, len(s.instances))
	}
	s.logf("%d instances with private locks sold %d items from a stock of 1", len(s.instances), s.sold())
}

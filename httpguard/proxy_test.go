package httpguard_test

import (
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

// The target takes the second order, and then breaks the connection that the first has left open.
func TestReverseProxyDoesNotResendOrder(t *testing.T) {
	for name, c := range map[string]struct {
		body      string
		removeKey bool
	}{
		"with a body":            {body: `{"skuId":1}`},
		"without a body and key": {removeKey: true}, // as the documentation of Idempotent advises
	} {
		t.Run(name, func(t *testing.T) {
			var orders atomic.Int64
			target := guardtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				if orders.Add(1) == 2 {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(http.StatusNoContent)
			}), false)
			targetURL, err := url.Parse(target.URL)
			if err != nil {
				t.Fatal(err)
			}
			proxy := &httputil.ReverseProxy{Transport: target.Client().Transport, ErrorLog: target.Config.ErrorLog}
			proxy.Rewrite = func(r *httputil.ProxyRequest) {
				r.SetURL(targetURL)
				if c.removeKey {
					r.Out.Header.Del("Idempotency-Key")
				}
			}
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			s.Create = proxy.ServeHTTP
			front := guardtest.Serve(t, s.Handler, false)

			first := guardtest.Send(t, front, "POST", "/orders", c.body, "Idempotency-Key", "k1")
			second := guardtest.Send(t, front, "POST", "/orders", c.body, "Idempotency-Key", "k2")
			if first.Status != http.StatusNoContent || second.Status != http.StatusBadGateway || orders.Load() != 2 {
				t.Errorf("got %d, %d and %d orders, want 204, 502 and 2 orders", first.Status, second.Status, orders.Load())
			}
		})
	}
}

package local

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"time"
)

// A Door is a round-robin load balancer. If an instance fails to respond in
// time, the Door tries the next one, provided that the request is a GET, has an
// Idempotency-Key or was never sent.
type Door struct {
	Timeout time.Duration   // time limit for each attempt
	Addrs   func() []string // returns the addresses of the running instances
	turn    atomic.Uint64
}

// Handler returns a reverse proxy that forwards requests through d.
func (d *Door) Handler() http.Handler {
	return &httputil.ReverseProxy{
		Transport: d,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: "instance"}) // RoundTrip selects the real host
			r.SetXForwarded()
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, "no instance responded: "+err.Error(), http.StatusBadGateway)
		},
	}
}

// transport disables keep-alives. Otherwise, a request could fail on an idle
// connection that the instance had already closed, and the Door could not tell
// whether the instance had received the request.
var transport = &http.Transport{DisableKeepAlives: true}

// RoundTrip implements http.RoundTripper.
func (d *Door) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	var err error
	if r.Body != nil { // truncating is safe: the service's own body size limit is much lower
		if body, err = io.ReadAll(io.LimitReader(r.Body, 1<<20)); err != nil {
			return nil, err
		}
	}
	addrs := d.Addrs()
	first := d.turn.Add(1)
	err = errors.New("all instances are down")
	for n := range addrs {
		ctx, cancel := context.WithTimeout(r.Context(), d.Timeout)
		again := r.Clone(ctx)
		again.URL.Host = addrs[(first+uint64(n))%uint64(len(addrs))]
		again.Body, again.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		var res *http.Response
		if res, err = transport.RoundTrip(again); err == nil {
			res.Body = closing{res.Body, cancel}
			return res, nil
		}
		cancel()
		repeatable := r.Method == http.MethodGet || r.Header.Get("Idempotency-Key") != ""
		if r.Context().Err() != nil || !repeatable && !neverSent(err) {
			break
		}
	}
	return nil, err
}

// neverSent reports whether err is a failure to connect.
func neverSent(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

type closing struct {
	io.ReadCloser
	cancel func()
}

// Close implements io.Closer.
func (c closing) Close() error {
	defer c.cancel()
	return c.ReadCloser.Close()
}

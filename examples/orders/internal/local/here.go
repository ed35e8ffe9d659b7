package local

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// localOnly rejects requests that are remote, proxied or addressed to a
// non-loopback host, and cross-origin requests that can change state.
// Otherwise, a website could use CSRF or DNS rebinding to kill the demo's
// processes through the user's browser.
func localOnly(next http.Handler) http.Handler {
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		passed := r.Header.Get("Forwarded") + r.Header.Get("X-Forwarded-For") + r.Header.Get("Via")
		if local == nil || !loopback(local.String()) || !loopback(r.RemoteAddr) || !loopback(r.Host) || passed != "" {
			http.Error(w, "the demo page accepts only local requests: open http://127.0.0.1:PORT on the machine that runs it", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	}))
}

// loopback reports whether host, which may include a port, is localhost or a
// loopback address.
func loopback(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	addr, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return strings.EqualFold(host, "localhost") || err == nil && addr.Unmap().IsLoopback()
}

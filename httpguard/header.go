package httpguard

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// standardHeader is the header defined by draft-ietf-httpapi-idempotency-key-header.
const standardHeader = "Idempotency-Key"

// storable is the set of headers stored by default. They describe the result
// rather than a particular HTTP exchange.
var storable = headerSet("Content-Type", "X-Content-Type-Options", "Content-Language", "Content-Encoding", "Content-Disposition",
	"Content-Location", "Location", "Etag", "Last-Modified", "Link", "Vary", "Cache-Control", "Retry-After", "Operation-Location",
	"Hx-Location", "Hx-Push-Url", "Hx-Redirect", "Hx-Refresh", "Hx-Replace-Url", "Hx-Reselect", "Hx-Reswap", "Hx-Retarget",
	"Hx-Trigger", "Hx-Trigger-After-Settle", "Hx-Trigger-After-Swap")

// unstorable is the set of headers that are never replayed, even if IdempotentConfig.StoreHeaders
// lists them, because they are specific to a connection, time, trace or session.
var unstorable = headerSet("Set-Cookie", "Set-Cookie2", "Authorization", "Authentication-Info", "Www-Authenticate",
	"Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
	"Date", "Age", "Server", "Content-Length",
	"Traceparent", "Tracestate", "Baggage", "B3", "Uber-Trace-Id", "X-Amzn-Trace-Id", "X-Cloud-Trace-Context",
	"X-Request-Id", "X-Correlation-Id", replayedHeader, degradedHeader)

// resolveHeader validates name, the header name in the config field called setting, and returns its
// canonical form, or fallback if name is empty.
func resolveHeader(setting, name, fallback string) (string, error) {
	if name == "" {
		return fallback, nil
	}
	if !headerName.MatchString(name) {
		return "", fmt.Errorf("%s is %q: want a valid header name, such as %s", setting, name, fallback)
	}
	return http.CanonicalHeaderKey(name), nil
}

// headerName matches a token as defined in RFC 9110, section 5.6.2.
var headerName = regexp.MustCompile("^[0-9A-Za-z!#$%&'*+.^_`|~-]+$")

// allowedHeaders returns the headers to store: the defaults and StoreHeaders, without ReplayHeader.
// The set may include unstorable headers, which storedHeader drops.
func (c IdempotentConfig) allowedHeaders() map[string]bool {
	allowed := headerSet(splitNames(c.StoreHeaders)...)
	maps.Copy(allowed, storable)
	delete(allowed, c.ReplayHeader)
	return allowed
}

// headerSet returns the set of the given header names, in canonical form.
func headerSet(names ...string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[http.CanonicalHeaderKey(name)] = true
	}
	return set
}

// storedHeader returns the headers that the handler added or changed and that
// may be stored, given the headers before and after it ran. Unchanged headers
// came from outer middleware, which sets them again on a replay.
func storedHeader(before, after http.Header, allowed map[string]bool) http.Header {
	named := map[string]bool{}
	for _, line := range after["Connection"] {
		for name := range strings.SplitSeq(line, ",") {
			named[http.CanonicalHeaderKey(strings.TrimSpace(name))] = true
		}
	}
	stored := http.Header{}
	for name, values := range after {
		canonical := http.CanonicalHeaderKey(name)
		switch {
		case !allowed[canonical],
			unstorable[canonical], named[canonical],
			strings.HasPrefix(canonical, "Proxy-"), strings.HasPrefix(canonical, "X-B3-"),
			len(values) == 0, slices.Equal(values, before[name]):
			continue
		}
		stored[name] = slices.Clone(values)
	}
	return stored
}

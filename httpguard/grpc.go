package httpguard

import (
	"net/http"
	"strings"
)

// isGRPC reports whether h belongs to a gRPC or gRPC-Web message. The outcome of such a call is in
// trailers, which are not stored.
func isGRPC(h http.Header) bool { return hasTypePrefix(h, "application/grpc") }

// failsWithStatusOK reports whether h belongs to a protocol that reports failures with status 200:
// gRPC, gRPC-Web or a Connect stream.
func failsWithStatusOK(h http.Header) bool {
	return isGRPC(h) || hasTypePrefix(h, "application/connect+")
}

// hasTypePrefix reports whether h's Content-Type, in lower case, starts with prefix.
func hasTypePrefix(h http.Header, prefix string) bool {
	return strings.HasPrefix(strings.ToLower(h.Get("Content-Type")), prefix)
}

package redisreply

import (
	"crypto/x509"
	"errors"
	"regexp"
	"strings"
)

// A TLSFailure is a category of TLS error, for which the library and the commands each suggest a fix
// in their own terms.
type TLSFailure uint8

const (
	OtherFailure       TLSFailure = iota // nil, or none of the following
	UnknownAuthority                     // no trusted CA signed the server's certificate
	WrongHost                            // the server's certificate is for another host
	ClientRejected                       // the server rejects the client's certificate, or requires one
	ClientUnobtainable                   // the server could not fetch the client's certificate
	HandshakeFailure                     // may be ClientRejected: TLS 1.2 has no alert for a missing certificate
)

// clientRejected matches the alerts with which a server rejects a client's certificate.
var clientRejected = regexp.MustCompile(`tls: (?:certificate required|(?:bad|unsupported|revoked|expired|unknown) certificate)`)

// ClassifyTLS classifies err. It recognizes a server's alerts by their text, because their type
// is not exported and go-redis may remove the net.OpError around them.
func ClassifyTLS(err error) TLSFailure {
	if err == nil {
		return OtherFailure
	}
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return UnknownAuthority
	case errors.As(err, new(x509.HostnameError)):
		return WrongHost
	case clientRejected.MatchString(err.Error()):
		return ClientRejected
	case strings.Contains(err.Error(), "tls: handshake failure"):
		return HandshakeFailure
	case strings.Contains(err.Error(), "tls: certificate unobtainable"):
		return ClientUnobtainable
	}
	return OtherFailure
}

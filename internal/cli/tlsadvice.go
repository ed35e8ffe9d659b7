package cli

import (
	"crypto/x509"
	"errors"
	"regexp"
	"strings"
)

// TLSAdvice names the flag or URL option that fixes err, if err is a failure to verify
// the certificate of a node or of the client. Otherwise it returns "".
func TLSAdvice(err error) string {
	switch {
	case err == nil:
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "pass the CA that signed the node's certificate with -cacert"
	case errors.As(err, new(x509.HostnameError)):
		return "use a host name listed in the node's certificate; the URL option skip_verify=true turns off all verification"
	case clientRejected.MatchString(err.Error()):
		return "pass a client certificate that the node accepts with -cert and -key"
	case strings.Contains(err.Error(), "tls: handshake failure"): // TLS 1.2 has no alert for a missing certificate
		return clientCertificateHint
	}
	return ""
}

// clientRejected matches the alerts with which a server rejects a client's certificate.
// Their type is not exported, and go-redis may remove the net.OpError around them.
var clientRejected = regexp.MustCompile(`tls: (?:certificate required|(?:bad|unsupported|revoked|expired|unknown) certificate)`)

const clientCertificateHint = "if the node requires a client certificate, pass one that it accepts with -cert and -key"

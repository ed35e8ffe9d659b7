package cli

import "github.com/quorumlock/quorumlock/internal/redisreply"

// TLSAdvice names the flag or URL option that fixes err, if err is a failure to verify
// the certificate of a node or of the client. Otherwise it returns "".
func TLSAdvice(err error) string {
	switch redisreply.ClassifyTLS(err) {
	case redisreply.UnknownAuthority:
		return "pass the CA that signed the node's certificate with -cacert"
	case redisreply.WrongHost:
		return "use a host name listed in the node's certificate; the URL option skip_verify=true turns off all verification"
	case redisreply.ClientRejected:
		return "pass a client certificate that the node accepts with -cert and -key"
	case redisreply.HandshakeFailure:
		return clientCertificateHint
	}
	return ""
}

const clientCertificateHint = "if the node requires a client certificate, pass one that it accepts with -cert and -key"

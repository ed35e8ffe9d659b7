package redisaddr

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// Certificates holds the TLS settings that a URL cannot express, in PEM format so that
// they can be sent to a child process. The zero value changes no setting.
type Certificates struct {
	CA        string // if not empty, replaces the system's certificate authorities
	Cert, Key string // the client's certificate and private key, if any
}

// Apply stores c in config. It does nothing if config is nil, as it is for a URL
// without TLS.
func (c Certificates) Apply(config *tls.Config) error {
	if config == nil {
		return nil
	}
	if c.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(c.CA)) {
			return errors.New("no valid CA certificate")
		}
	}
	if c.Cert != "" {
		pair, err := tls.X509KeyPair([]byte(c.Cert), []byte(c.Key))
		if err != nil {
			return fmt.Errorf("client certificate: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return nil
}

// A CertificateUser is a node that was created from an Address. Every node from
// redlock.ParseNodes is one.
type CertificateUser interface {
	// UseCertificates applies c to the connections to all servers of the node. It must
	// be called before the node is used.
	UseCertificates(c Certificates) error
}

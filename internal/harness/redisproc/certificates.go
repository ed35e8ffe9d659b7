package redisproc

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"

	"github.com/quorumlock/quorumlock/internal/harness/testcert"
)

// certificates holds a temporary CA and a certificate that it has issued for
// 127.0.0.1 and localhost. Members also present it to each other as clients.
type certificates struct {
	dir   string
	roots *x509.CertPool
}

// newCertificates writes the files to a new directory, which the caller must
// remove.
func newCertificates() (*certificates, error) {
	dir, err := os.MkdirTemp("", "redisproc-tls-")
	if err != nil {
		return nil, err
	}
	roots, err := testcert.WriteChain(dir, "127.0.0.1", "localhost")
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &certificates{dir: dir, roots: roots}, nil
}

func (c *certificates) caFile() string { return filepath.Join(c.dir, "ca.crt") }

// arguments returns the server arguments that enable TLS between members.
func (c *certificates) arguments() []string {
	return []string{
		"--tls-cert-file", filepath.Join(c.dir, "server.crt"), "--tls-key-file", filepath.Join(c.dir, "server.key"),
		"--tls-ca-cert-file", c.caFile(), "--tls-auth-clients", "no", "--tls-replication", "yes", "--tls-cluster", "yes",
	}
}

func (c *certificates) clientConfig() *tls.Config {
	return &tls.Config{RootCAs: c.roots, MinVersion: tls.VersionTLS12}
}

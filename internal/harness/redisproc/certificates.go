package redisproc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"
)

// certificates holds a temporary CA and a certificate that it has issued for
// 127.0.0.1 and localhost.
type certificates struct {
	dir   string
	roots *x509.CertPool
}

// newCertificates writes the files to a new directory, which the caller must
// remove.
func newCertificates() (*certificates, error) {
	ca, caKey, err := issue(&x509.Certificate{
		Subject:  pkix.Name{CommonName: "redisproc CA"},
		KeyUsage: x509.KeyUsageCertSign,
		IsCA:     true, BasicConstraintsValid: true,
	}, nil, nil)
	if err != nil {
		return nil, err
	}
	leaf, key, err := issue(&x509.Certificate{
		Subject:  pkix.Name{CommonName: "redisproc"},
		KeyUsage: x509.KeyUsageDigitalSignature,
		// Members present the certificate to each other as clients too.
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		DNSNames:    []string{"localhost"},
	}, ca, caKey)
	if err != nil {
		return nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "redisproc-tls-")
	if err != nil {
		return nil, err
	}
	write := func(name, kind string, der []byte) error {
		return os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	}
	err = errors.Join(write("ca.crt", "CERTIFICATE", ca.Raw), write("server.crt", "CERTIFICATE", leaf.Raw), write("server.key", "PRIVATE KEY", keyDER))
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	c := &certificates{dir: dir, roots: x509.NewCertPool()}
	c.roots.AddCert(ca)
	return c, nil
}

// issue generates a key and its certificate, which is self-signed if signer is
// nil.
func issue(template, signer *x509.Certificate, signerKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if signer == nil {
		signer, signerKey = template, key
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, signer, &key.PublicKey, signerKey)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return cert, key, err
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

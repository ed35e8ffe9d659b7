// Package testcert creates TLS certificates for tests. Each has a new ECDSA key, and is
// valid from an hour before its creation until a day after it.
package testcert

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

// A Cert is a certificate with its private key.
type Cert struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// SelfSigned returns a self-signed certificate that is valid only for host, an IP address
// or a DNS name. It is not a CA.
func SelfSigned(host string) (*Cert, error) {
	return create(newTemplate("testcert self-signed", host), nil)
}

// WriteChain creates a CA and a certificate that it issues for hosts, which are IP
// addresses or DNS names. The certificate is valid for both servers and clients.
// WriteChain writes ca.crt, server.crt and server.key to dir, and returns a pool that
// trusts only the CA.
func WriteChain(dir string, hosts ...string) (*x509.CertPool, error) {
	caTemplate := newTemplate("testcert CA")
	caTemplate.KeyUsage = x509.KeyUsageCertSign
	caTemplate.IsCA = true
	caTemplate.BasicConstraintsValid = true
	ca, err := create(caTemplate, nil)
	if err != nil {
		return nil, err
	}

	serverTemplate := newTemplate("testcert server", hosts...)
	serverTemplate.KeyUsage = x509.KeyUsageDigitalSignature
	serverTemplate.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	server, err := create(serverTemplate, ca)
	if err != nil {
		return nil, err
	}
	key, err := server.KeyPEM()
	if err != nil {
		return nil, err
	}

	err = errors.Join(
		os.WriteFile(filepath.Join(dir, "ca.crt"), ca.CertPEM(), 0o600),
		os.WriteFile(filepath.Join(dir, "server.crt"), server.CertPEM(), 0o600),
		os.WriteFile(filepath.Join(dir, "server.key"), key, 0o600),
	)
	if err != nil {
		return nil, err
	}
	return ca.Pool(), nil
}

// CertPEM returns the certificate in PEM format.
func (c *Cert) CertPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.cert.Raw})
}

// KeyPEM returns the private key as PKCS #8, in PEM format.
func (c *Cert) KeyPEM() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(c.key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// Pool returns a new pool that trusts only c.
func (c *Cert) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(c.cert)
	return pool
}

// TLS returns c in the form that a [tls.Config] presents to its peer.
func (c *Cert) TLS() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{c.cert.Raw}, PrivateKey: c.key}
}

func newTemplate(commonName string, hosts ...string) *x509.Certificate {
	now := time.Now()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: commonName},
		NotBefore: now.Add(-time.Hour),
		NotAfter:  now.Add(24 * time.Hour),
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}

// create generates a key and its certificate, which is self-signed if issuer is nil.
func create(template *x509.Certificate, issuer *Cert) (*Cert, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if issuer == nil {
		issuer = &Cert{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.cert, &key.PublicKey, issuer.key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &Cert{cert: cert, key: key}, nil
}

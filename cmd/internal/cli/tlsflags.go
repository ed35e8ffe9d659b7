package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// TLSFlags holds the flags -cacert, -cert and -key.
type TLSFlags struct {
	cacert, cert, key pemFlag // PEM files: cacert has the CAs, cert the client's certificate, key its private key
}

// DefineTLSFlags defines -cacert, -cert and -key in fs. Call [TLSFlags.Load] after parsing.
func DefineTLSFlags(fs *flag.FlagSet) *TLSFlags {
	f := new(TLSFlags)
	f.cacert.define(fs, "cacert")
	fs.Lookup("cacert").Usage = "put all certificates in one file" // see CommaList
	f.cert.define(fs, "cert")
	f.key.define(fs, "key")
	return f
}

// Load reads the files that the flags name into set.Certificates. It returns an error
// that names the flag and the cause if a file is unusable, or if no node would use it.
func (f *TLSFlags) Load(set *NodeSet) (err error) {
	given := cmp.Or(f.cacert.givenName, f.cert.givenName, f.key.givenName)
	switch {
	case given == "":
		return nil
	case !slices.ContainsFunc(set.URLs, func(u string) bool { return mustParse(u).TLSConfig() != nil }):
		return fmt.Errorf("flag -%s: no node uses TLS: write rediss://, rediss+sentinel:// or rediss+cluster://", given)
	case f.key.givenName != "" && f.cert.givenName == "":
		return errors.New("flag -key: requires -cert, the certificate of that key")
	}
	c := &set.Certificates
	if f.cacert.givenName != "" {
		if c.CA, err = f.cacert.readCertificates(); err != nil {
			return err
		}
	}
	if f.cert.givenName != "" {
		c.Cert, c.Key, err = f.readPair()
	}
	return err
}

// readPair returns the client's certificate and key as PEM. Without -key, both come from -cert.
func (f *TLSFlags) readPair() (cert, key string, err error) {
	if cert, err = f.cert.readCertificates(); err != nil {
		return "", "", err
	}
	key, from, fix := cert, f.cert, ": add -key"
	if f.key.givenName != "" {
		from, fix = f.key, " in PEM format"
		if key, err = f.key.read(); err != nil {
			return "", "", err
		}
	}
	switch keys := pemBlocks(key, "PRIVATE KEY"); {
	case len(keys) == 0:
		return "", "", from.errorf("%s has no private key%s", from.file, fix)
	case strings.HasPrefix(keys[0].Type, "ENCRYPTED") || strings.Contains(keys[0].Headers["Proc-Type"], "ENCRYPTED"):
		return "", "", from.errorf("%s has an encrypted key: decrypt it with openssl pkey", from.file)
	}
	if _, err := tls.X509KeyPair([]byte(cert), []byte(key)); err != nil {
		return "", "", from.errorf("cannot use the key in %s with the certificate in %s: %w", from.file, f.cert.file, err)
	}
	return cert, key, nil
}

// A pemFlag is a flag that names a PEM file.
type pemFlag struct {
	givenName string // the flag's name, or "" if it was not given
	file      string // the flag's value, a file name
}

// define defines the flag. Files are not read here, because package flag would print a
// rejected value, which may be a private key.
func (f *pemFlag) define(fs *flag.FlagSet, name string) {
	fs.Func(name, "", func(file string) error {
		*f = pemFlag{name, file}
		return checkFileName(fs, file)
	})
}

// errorf formats an error that starts with the flag's name.
func (f pemFlag) errorf(format string, args ...any) error {
	return fmt.Errorf("flag -%s: %w", f.givenName, fmt.Errorf(format, args...))
}

// maxPEMSize limits a PEM file. A bundle of all public authorities is about 250 KB.
const maxPEMSize = 16 << 20

// read returns the contents of the file, which may be a pipe.
func (f pemFlag) read() (string, error) {
	// Keep a misplaced private key, or a URL with a password, out of the error.
	if f.file == "" || strings.Contains(f.file, "-----BEGIN") || strings.Contains(f.file, "://") {
		return "", f.errorf("want a file name")
	}
	file, err := os.Open(f.file)
	if err != nil {
		return "", f.errorf("%w", err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxPEMSize+1))
	switch {
	case err != nil:
		return "", f.errorf("%w", err)
	case len(data) > maxPEMSize:
		return "", f.errorf("%s is too large for a PEM file", f.file)
	}
	return strings.TrimPrefix(string(data), "\ufeff"), nil
}

// readCertificates returns the contents of the file, or an error if it has no valid certificate.
// Like package x509, it tolerates invalid ones beside a valid one, which old bundles contain.
func (f pemFlag) readCertificates() (string, error) {
	text, err := f.read()
	if err != nil {
		return "", err
	}
	failure := f.errorf("%s has no certificate in PEM format", f.file)
	for _, block := range pemBlocks(text, "CERTIFICATE") {
		_, err := x509.ParseCertificate(block.Bytes)
		if err == nil && block.Type == "CERTIFICATE" {
			return text, nil
		} else if err != nil {
			failure = f.errorf("%s has an invalid certificate: %w", f.file, err)
		}
	}
	return "", failure
}

// pemBlocks returns the blocks in text whose type ends in kind.
func pemBlocks(text, kind string) (blocks []*pem.Block) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, kind) {
			blocks = append(blocks, block)
		}
	}
	return blocks
}

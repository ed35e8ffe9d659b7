package redisreply

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestClassifyTLSFindsWrappedErrors(t *testing.T) {
	for _, test := range []struct {
		err  error
		want TLSFailure
	}{
		{nil, OtherFailure},
		{io.EOF, OtherFailure},
		{fmt.Errorf("dial: %w", x509.UnknownAuthorityError{}), UnknownAuthority},
		{fmt.Errorf("dial: %w", x509.HostnameError{Certificate: new(x509.Certificate), Host: "a"}), WrongHost},
		{x509.CertificateInvalidError{Reason: x509.Expired}, OtherFailure},
		{tls.AlertError(40), HandshakeFailure},
	} {
		if got := ClassifyTLS(test.err); got != test.want {
			t.Errorf("ClassifyTLS(%v) = %d, want %d", test.err, got, test.want)
		}
	}
}

func TestClassifyTLSKnowsEveryAlertAboutCertificates(t *testing.T) {
	for code := range 256 {
		err := tls.AlertError(code)
		kind := ClassifyTLS(err)
		if got, want := kind == ClientRejected || kind == ClientUnobtainable, strings.Contains(err.Error(), "certificate"); got != want {
			t.Errorf("ClassifyTLS(%v) = %d", err, kind)
		}
	}
}

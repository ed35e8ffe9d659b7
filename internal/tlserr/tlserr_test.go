package tlserr

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestOfFindsWrappedErrors(t *testing.T) {
	for _, test := range []struct {
		err  error
		want Kind
	}{
		{nil, Other},
		{io.EOF, Other},
		{fmt.Errorf("dial: %w", x509.UnknownAuthorityError{}), UnknownAuthority},
		{fmt.Errorf("dial: %w", x509.HostnameError{Certificate: new(x509.Certificate), Host: "a"}), WrongHost},
		{x509.CertificateInvalidError{Reason: x509.Expired}, Other},
		{tls.AlertError(40), HandshakeFailure},
	} {
		if got := Of(test.err); got != test.want {
			t.Errorf("Of(%v) = %d, want %d", test.err, got, test.want)
		}
	}
}

func TestOfKnowsEveryAlertAboutCertificates(t *testing.T) {
	for code := range 256 {
		err := tls.AlertError(code)
		kind := Of(err)
		if got, want := kind == ClientRejected || kind == ClientUnobtainable, strings.Contains(err.Error(), "certificate"); got != want {
			t.Errorf("Of(%v) = %d", err, kind)
		}
	}
}

package redisnode

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// connectBound connects to n as a Locker would.
func connectBound(t *testing.T, n node.Node) error {
	t.Helper()
	n, err := Bind(n, Binding{KeyPrefix: "{locks}:", NeedsMarker: always})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := n.Connect(t.Context(), time.Minute)
	if err == nil {
		conn.Close()
	}
	return err
}

func TestGroupMemberMayHaveCertificateForItsOwnAddress(t *testing.T) {
	redisproc.Require(t)
	t.Parallel()
	g, err := redisproc.StartSentinelGroup(t.Context(), redisproc.SentinelOptions{TLS: true, Replicas: -1, DownAfter: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	connect := func(config *tls.Config) error {
		config.ServerName = "first-host.example" // as set by redis.ParseFailoverURL
		return connectBound(t, fromSentinels(&redis.FailoverOptions{
			MasterName: g.MasterName(), SentinelAddrs: g.SentinelAddrs(), TLSConfig: config, DialTimeout: time.Minute,
		}))
	}
	if err := connect(g.TLSConfig()); err != nil {
		t.Error(err)
	}
	if err := connect(&tls.Config{RootCAs: x509.NewCertPool()}); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("with an untrusted certificate: %v, want an UnknownAuthorityError", err)
	}
}

func TestStalledSentinelClientIsNamedAsTheCause(t *testing.T) {
	t.Parallel()
	unblock := make(chan struct{})
	defer close(unblock)
	c := redis.NewClient(&redis.Options{
		Addr: failoverAddr, DialTimeout: time.Millisecond,
		Dialer: func(context.Context, string, string) (net.Conn, error) {
			<-unblock
			return nil, net.ErrClosed
		},
	})
	defer c.Close()
	if err := connectBound(t, FromClient(c)); !errors.Is(err, errClientStalled) {
		t.Errorf("got %v, want errClientStalled", err)
	}
}

func TestClientErrorHasOneLine(t *testing.T) {
	joined := errors.Join(net.ErrClosed, context.Canceled)
	if err := explainClientError(joined); strings.Contains(err.Error(), "\n") || !errors.Is(err, context.Canceled) {
		t.Errorf("got %q, want one line that wraps all causes", err)
	}
}

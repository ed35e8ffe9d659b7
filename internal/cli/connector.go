package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// A Connector finds the servers of nodes for a command that does not go through a
// Locker, and explains failures to reach them. Nodes are identified by their URLs from
// a NodeSet. The zero value is ready for concurrent use.
type Connector struct {
	Certificates redisaddr.Certificates // for the nodes with TLS

	replyHistories sync.Map // node URL to *redisaddr.Contact
}

func (c *Connector) replyHistory(nodeURL string) *redisaddr.Contact {
	history, _ := c.replyHistories.LoadOrStore(nodeURL, new(redisaddr.Contact))
	return history.(*redisaddr.Contact)
}

// Explain adds advice about TLS to err, an error from the server of a node that opts
// describes. It returns nil if err is nil.
func (c *Connector) Explain(err error, nodeURL string, opts *redis.Options) error {
	history, advice := c.replyHistory(nodeURL), TLSAdvice(err)
	// With TLS 1.3, a server rejects a client after the handshake, and a failed write
	// hides the alert.
	call, ok := errors.AsType[*os.SyscallError](err)
	if ok && call.Syscall == "write" && opts.TLSConfig != nil && !history.Answered(opts.Addr) {
		advice = clientCertificateHint
	}
	if advice != "" {
		return fmt.Errorf("%w (%s)", err, advice)
	}
	return history.ExplainTLS(err, opts)
}

// defaultDialTimeout is go-redis' default for DialTimeout.
const defaultDialTimeout = 5 * time.Second

// memberDialer returns a dialer for the servers of a group with these options. Like a
// Locker, it accepts a certificate for the URL's first host or for the server's own.
func memberDialer(opts redis.Options) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if opts.TLSConfig == nil {
		return nil
	}
	opts.DialTimeout = cmp.Or(opts.DialTimeout, defaultDialTimeout)
	own := opts
	own.TLSConfig = opts.TLSConfig.Clone()
	own.TLSConfig.ServerName = ""
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := redis.NewDialer(&opts)(ctx, network, addr)
		if errors.As(err, new(x509.HostnameError)) {
			return redis.NewDialer(&own)(ctx, network, addr)
		}
		return conn, err
	}
}

// onConnect returns a hook for redis.Options.OnConnect that calls record. go-redis runs
// it after the server's first reply.
func onConnect(record func()) func(context.Context, *redis.Conn) error {
	return func(context.Context, *redis.Conn) error {
		record()
		return nil
	}
}

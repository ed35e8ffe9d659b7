// Package redisnode is a node that is a Redis or Valkey server: what the server is told,
// and what its answers mean.
//
// It promises that a connection is one and stays one, that what is sent on it is carried out
// in order, and that an answer which is not certain is Unknown. Keys are set only where
// there is none, and extended or deleted only where they hold the caller's token: the
// scripts see to that. It knows nothing of other nodes, of queues, or of what is done with a vote.
//
// Of a connection's mutexes, mu may be taken inside writing. calling is taken alone.
package redisnode

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// DialTimeout is how long connecting to a node may take, logging in included,
// where redis.Options do not say.
const DialTimeout = time.Second

// New returns the node at opts: a Redis or Valkey master, version 6 or later. It takes
// from opts only how to connect. New(nil) is nil.
func New(opts *redis.Options) node.Node {
	if opts == nil {
		return nil
	}
	return &redisNode{opts: connOptions(opts), connecting: make(chan struct{}, maxPendingConnects)}
}

// redisNode is a Redis master.
type redisNode struct {
	opts       redis.Options
	connecting chan struct{} // one for each attempt that has not ended
}

// String is the address, in one spelling per address.
func (n *redisNode) String() string {
	host, port, err := net.SplitHostPort(n.opts.Addr)
	if n.opts.Network == "unix" || err != nil {
		return n.opts.Addr
	}
	return net.JoinHostPort(strings.ToLower(host), port)
}

// Connect implements Node.
func (n *redisNode) Connect(ctx context.Context, limit time.Duration) (node.Conn, error) {
	inTime, cancel := context.WithTimeout(ctx, n.opts.DialTimeout)
	defer cancel()
	c, err := n.connectOrAbandon(inTime, limit)
	switch {
	case err == nil:
		return c, nil
	case ctx.Err() != nil:
		return nil, err
	case inTime.Err() != nil:
		err = fmt.Errorf("no connection within %v: %w", n.opts.DialTimeout, err)
	}
	return nil, connectError{err}
}

// connectError is an error that came while the caller's context was not over. Whatever
// deadline is in it, it must not pass for the caller's own.
type connectError struct{ error }

func (e connectError) Is(target error) bool {
	return target != context.DeadlineExceeded && target != context.Canceled && errors.Is(e.error, target)
}

func (e connectError) As(target any) bool { return errors.As(e.error, target) }

func (n *redisNode) connect(ctx context.Context, limit time.Duration) (*redisConn, error) {
	socket, err := n.dial(ctx)
	if err != nil {
		return nil, err
	}
	// go-redis heeds the deadline of a context, but not its cancellation.
	stop := context.AfterFunc(ctx, func() { socket.Close() })
	c := &redisConn{socket: newHandshakeConn(socket), limit: limit}
	if err = c.open(ctx, n.opts); err == nil {
		err = c.socket.annotateError(c.identify(ctx))
		if _, plain := socket.(*net.TCPConn); plain && !c.socket.replied {
			err = redisaddr.ExplainTLS(err, &n.opts)
		}
	}
	if !stop() {
		if cause := context.Cause(ctx); err == nil || errors.Is(err, net.ErrClosed) { // by the end of ctx
			err = cause
		} else {
			err = fmt.Errorf("%w: %w", cause, err)
		}
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// connectOrAbandon is connect, or ctx's end if something of the user's goes on after that.
func (n *redisNode) connectOrAbandon(ctx context.Context, limit time.Duration) (*redisConn, error) {
	type result struct {
		conn *redisConn
		err  error
	}
	select {
	case n.connecting <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errContextIgnored, context.Cause(ctx))
	}
	done := make(chan result, 1)
	go func() {
		conn, err := n.connect(ctx, limit)
		<-n.connecting
		done <- result{conn, err}
	}()
	select {
	case r := <-done:
		return r.conn, r.err
	case <-ctx.Done():
	}
	select {
	case r := <-done: // it knows more of why
		return r.conn, r.err
	case <-time.After(errorGracePeriod):
	}
	go func() {
		if late := <-done; late.err == nil {
			late.conn.Close()
		}
	}()
	return nil, fmt.Errorf("%w: %w", errContextIgnored, context.Cause(ctx))
}

var errContextIgnored = errors.New("it goes on after its time, as a Dialer, CredentialsProvider or OnConnect does that heeds no context")

// most is how many attempts to connect may hang: as many as are begun while the system goes
// on with one to a host that is out of reach, which is two minutes.
const maxPendingConnects = 128

// dial makes the socket. It is not left to go-redis, which logs failures.
func (n *redisNode) dial(ctx context.Context) (net.Conn, error) {
	o := &n.opts
	if o.Dialer != nil {
		return o.Dialer(ctx, o.Network, o.Addr)
	}
	d := net.Dialer{KeepAlive: 30 * time.Second}
	socket, err := d.DialContext(ctx, o.Network, o.Addr)
	if err != nil || o.TLSConfig == nil {
		return socket, err
	}
	cfg := o.TLSConfig.Clone()
	if cfg.ServerName == "" {
		if cfg.ServerName, _, err = net.SplitHostPort(o.Addr); err != nil {
			cfg.ServerName = o.Addr
		}
	}
	secure := tls.Client(socket, cfg)
	if err := secure.HandshakeContext(ctx); err != nil {
		socket.Close()
		if ctx.Err() != nil { // a server that speaks none waits for the end of a line
			err = fmt.Errorf("%w: %w", rediserr.ErrNoTLS, err)
		}
		return nil, redisaddr.ExplainTLS(err, o)
	}
	return secure, nil
}

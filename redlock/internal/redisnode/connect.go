package redisnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// DialTimeout is how long an attempt to connect waits for the first reply of a server,
// and for each further one. It applies if redis.Options.DialTimeout is not positive.
const DialTimeout = time.Second

// DialTimeoutOf returns the DialTimeout of n, or zero if n was not created by this package.
func DialTimeoutOf(n node.Node) time.Duration {
	// Naming *redisNode here would link go-redis into programs without Redis nodes.
	if r, ok := n.(interface{ dialTimeout() time.Duration }); ok {
		return r.dialTimeout()
	}
	return 0
}

func (n *redisNode) dialTimeout() time.Duration { return n.opts.DialTimeout }

// Connect implements [node.Node]. It fails once no server has replied for n.opts.DialTimeout, or
// after that time plus limit in total.
func (n *redisNode) Connect(ctx context.Context, limit time.Duration) (node.Conn, error) {
	attempt, cancel := withSilenceLimit(ctx, n.opts.DialTimeout, n.opts.DialTimeout+limit)
	defer cancel()
	c, err := n.connectOrAbandon(attempt, limit)
	switch {
	case err == nil:
		return c, nil
	case ctx.Err() != nil:
		return nil, err
	}
	if passed, ok := attempt.limitReached(); ok {
		err = fmt.Errorf("no connection within %v: %w", passed, err)
	}
	return nil, connectError{err}
}

// A connectError is a failure to connect before the caller's context was done. It hides context
// errors from errors.Is, so that a dial timeout is not mistaken for the caller's own deadline.
type connectError struct{ error }

// Is matches the errors that e wraps, except context.DeadlineExceeded and context.Canceled.
func (e connectError) Is(target error) bool {
	return target != context.DeadlineExceeded && target != context.Canceled && errors.Is(e.error, target)
}

// As lets errors.As search the wrapped error, because e has no Unwrap method.
func (e connectError) As(target any) bool { return errors.As(e.error, target) }

// connectOrAbandon connects to the current master, but returns shortly after ctx is done even if a
// user-supplied callback is still blocked. A connection that completes later is closed.
func (n *redisNode) connectOrAbandon(ctx context.Context, limit time.Duration) (*redisConn, error) {
	type result struct {
		conn *redisConn
		err  error
	}
	select {
	case n.connecting <- struct{}{}:
	case <-ctx.Done():
		return nil, n.abandonError(ctx)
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
	case r := <-done: // prefer connect's more specific error
		return r.conn, r.err
	case <-time.After(errorGracePeriod):
	}
	go func() {
		if late := <-done; late.err == nil {
			late.conn.Close()
		}
	}()
	return nil, n.abandonError(ctx)
}

// abandonError explains why an attempt to connect has outlasted ctx.
func (n *redisNode) abandonError(ctx context.Context) error {
	if n.discovery == viaSentinel && !n.fromURL {
		return fmt.Errorf("%w: %w", errClientStalled, context.Cause(ctx))
	}
	return fmt.Errorf("%w: %w", errContextIgnored, context.Cause(ctx))
}

var errClientStalled = errors.New("the client has not reached the master yet; if a server hangs, the client's ReadTimeout and MaxRetries determine how long that takes")

var errContextIgnored = errors.New("connect abandoned; Dialer, CredentialsProvider or OnConnect may be ignoring its context")

// maxPendingConnects limits the unfinished connection attempts to one node. It covers those started
// during the two minutes that the operating system takes to give up on an unreachable host.
const maxPendingConnects = 128

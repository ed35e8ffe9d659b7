package lane

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// idleWatchDelay is how long a connection must be idle before the lane watches it for a disconnect.
const idleWatchDelay = 20 * time.Millisecond

// waitForWork waits up to limit for the lane to be woken, and reports whether
// it was. It returns an error if the connection fails or ctx is done.
func (l *Lane) waitForWork(ctx context.Context, conn node.Conn, timer clock.Timer, limit time.Duration) (woken bool, _ error) {
	if limit <= 0 {
		return false, context.Cause(ctx)
	}
	idle, watches := conn.(optional.Idler)
	watches = watches && limit > idleWatchDelay && l.isQuiet()
	if watches {
		timer.Reset(idleWatchDelay)
	} else {
		timer.Reset(limit)
	}
	select {
	case <-l.wake:
		return true, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-timer.C():
	}
	if !watches {
		return false, nil
	}
	timer.Reset(limit - idleWatchDelay)
	return l.waitWhileIdle(ctx, idle, timer)
}

// waitWhileIdle waits for l.wake or timer, and reports whether the lane was woken. Meanwhile conn.Idle
// watches the idle connection. It returns an error if that detects a disconnect or ctx is done.
func (l *Lane) waitWhileIdle(ctx context.Context, conn optional.Idler, timer clock.Timer) (woken bool, _ error) {
	idling, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		ended <- conn.Idle(idling)
	}()
	defer func() {
		stop()
		for range ended { // Idle must return before conn is used again
		}
	}()
	select {
	case <-l.wake:
		return true, nil
	case err := <-ended:
		return false, fmt.Errorf("connection ended: %w", cmp.Or(err, context.Cause(ctx)))
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-timer.C():
		return false, nil
	}
}

package redlock

import (
	"context"
	"time"
)

// sleep waits for d. It returns an error if ctx is done or the Locker is closed first.
func (l *Locker) sleep(ctx context.Context, d time.Duration) error {
	if err := l.interruption(ctx); err != nil || d <= 0 {
		return err
	}
	timer := l.clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return nil
	case <-l.closing:
		return ErrClosed
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// interruption returns an error if ctx is done or the Locker is closing.
func (l *Locker) interruption(ctx context.Context) error {
	switch {
	case ctx.Err() != nil:
		return contextError(ctx)
	case l.isClosing():
		return ErrClosed
	}
	return nil
}

// yield pauses for d so that other processes can acquire a key. It uses at most
// half of ctx's remaining time, so the caller can still get a key that is free.
func (l *Locker) yield(ctx context.Context, d time.Duration) error {
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/2)
	}
	return l.sleep(ctx, d)
}

// maxReleaseWait limits awaitPreviousRelease, because the release may be waiting for a hung node.
// By then the release has been sent, so the next acquire cannot share its batch.
const maxReleaseWait = time.Millisecond

// awaitPreviousRelease waits for this process's last release of a key, so that other processes can
// find the key free. It returns when released is closed, maxReleaseWait has passed or ctx is done.
func (l *Locker) awaitPreviousRelease(ctx context.Context, released <-chan struct{}) {
	timer := l.clock.NewTimer(maxReleaseWait)
	defer timer.Stop()
	select {
	case <-released:
	case <-timer.C():
	case <-ctx.Done():
	}
}

// awaitSignal waits for c to be closed. It returns an error if ctx is done or the Locker closes first.
func (l *Locker) awaitSignal(ctx context.Context, c <-chan struct{}) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	case <-l.closing:
		return ErrClosed
	}
}

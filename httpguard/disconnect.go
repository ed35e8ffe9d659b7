package httpguard

import (
	"context"
	"time"
)

// A graceContext is like its parent, but reports a disconnect late. Deriving it from
// context.WithoutCancel would lose the parent's cause.
type graceContext struct {
	context.Context
	done chan struct{}
	err  error // set before done is closed
}

// outlastDisconnect returns a context that ends with parent, except that a cancellation without a
// cause is held back until grace has passed from now, or until endGrace is called.
func outlastDisconnect(parent context.Context, grace time.Duration) (ctx context.Context, endGrace func()) {
	until := time.Now().Add(grace)
	deadline, hasDeadline := parent.Deadline()
	endsAtDeadline := hasDeadline && !deadline.After(until)
	if endsAtDeadline {
		until = deadline
	}
	held, endGrace := context.WithDeadline(context.Background(), until)
	c := &graceContext{Context: parent, done: make(chan struct{})}
	context.AfterFunc(parent, func() {
		defer close(c.done)
		c.err = parent.Err()
		if context.Cause(parent) != context.Canceled {
			return
		}
		<-held.Done()
		if endsAtDeadline {
			c.err = held.Err()
		}
	})
	return c, endGrace
}

func (c *graceContext) Done() <-chan struct{} { return c.done }

func (c *graceContext) Err() error {
	select {
	case <-c.done:
		return c.err
	default:
		return nil
	}
}

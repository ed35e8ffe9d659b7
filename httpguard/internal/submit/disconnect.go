package submit

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/internal/txscope"
)

// A graceContext ignores a client's disconnect until a fixed time after the context's creation. SubmitOnce
// gives it to the handler, because browsers cancel the first request of a double click and the lock
// rejects the second. It is not derived from context.WithoutCancel, which would lose the parent's cause.
type graceContext struct {
	context.Context
	done chan struct{} // closed when the parent is done, but after a client's disconnect not before the grace ends
	err  error         // what Err returns; set before done is closed
}

// OutlastDisconnect returns a context that lets a handler keep running after its client
// disconnects. It is done when parent is, but a cancellation without a cause is delayed. The delay
// ends after grace from now, at parent's deadline, or when endGrace is called, whichever is first.
func OutlastDisconnect(parent context.Context, grace time.Duration) (ctx context.Context, endGrace func()) {
	until := time.Now().Add(grace)
	deadline, hasDeadline := parent.Deadline()
	endsAtDeadline := hasDeadline && !deadline.After(until)
	if endsAtDeadline {
		until = deadline
	}
	held, endGrace := context.WithDeadline(context.Background(), until)
	c := &graceContext{done: make(chan struct{})}
	//lint:ignore SA1029 the Gin adapter needs a string
	c.Context = context.WithValue(parent, txscope.ParentKey, [2]context.Context{c, parent})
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

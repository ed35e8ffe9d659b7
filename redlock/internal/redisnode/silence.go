package redisnode

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// A silenceContext times out an attempt to connect when no server has replied for a while.
// A handshake takes several round trips, so one deadline for all of them would either exclude
// a server that is merely slow, or be late to give up on one that hangs.
type silenceContext struct {
	context.Context               // has the deadline of the whole connection attempt
	silence, total  time.Duration // silence limits the time without a reply; total, the whole attempt
	done            chan struct{} // closed when the context times out or is canceled
	timer           *time.Timer   // ends the context after silence; each reply resets it

	mu          sync.Mutex // guards the fields below, and calls to timer
	err         error      // why the context ended; nil until then
	lastReplyAt time.Time  // when a server last replied, or else when the attempt began
}

// withSilenceLimit returns a context that times out after total, or once silence has passed
// since its creation and since the latest call of the function from [replyRecorder].
func withSilenceLimit(parent context.Context, silence, total time.Duration) (*silenceContext, context.CancelFunc) {
	whole, cancel := context.WithTimeout(parent, total)
	c := &silenceContext{Context: whole, silence: silence, total: total, lastReplyAt: time.Now(), done: make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(silence, c.end)
	stop := context.AfterFunc(whole, c.end)
	return c, func() {
		stop()
		cancel()
		c.end()
	}
}

// end makes c done, with the error of the embedded context or else DeadlineExceeded.
func (c *silenceContext) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = cmp.Or(c.Context.Err(), context.DeadlineExceeded)
		c.timer.Stop()
		close(c.done)
	}
}

// Done returns a channel that is closed once c is canceled, or c.silence or c.total has passed.
func (c *silenceContext) Done() <-chan struct{} { return c.done }

// Err returns nil until c is done, and then context.DeadlineExceeded or context.Canceled.
func (c *silenceContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// silenceKey is the context key under which a silenceContext returns itself.
type silenceKey struct{}

// Value returns c itself for silenceKey, and otherwise the embedded context's value for key.
func (c *silenceContext) Value(key any) any {
	if key == (silenceKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// limitReached returns c.silence or c.total, and reports whether that time has passed. It does not
// rely on Err, because a socket's deadline can expire just before c is done.
func (c *silenceContext) limitReached() (limit time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastReplyAt) >= c.silence {
		return c.silence, true
	}
	deadline, _ := c.Deadline()
	return c.total, time.Until(deadline) <= 0
}

// replyRecorder returns the function to call when a server replies during the attempt that
// ctx belongs to. It does nothing once the attempt is over.
func replyRecorder(ctx context.Context) func() {
	c, ok := ctx.Value(silenceKey{}).(*silenceContext)
	if !ok {
		return func() {}
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.err == nil {
			c.lastReplyAt = time.Now()
			c.timer.Reset(c.silence)
		}
	}
}

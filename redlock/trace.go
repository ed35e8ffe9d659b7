package redlock

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fence"
)

// Trace has hooks that a Locker calls as things happen, for logs and metrics.
// A nil hook is not called. Hooks may run concurrently, must return quickly, since whoever
// caused the event waits for most of them, and must not call the Locker or its leases. Lost
// may come after Released. None of them is given a token, only its
// digest.
//
// An event has the context of its call, which is where a log finds the request and
// a tracer the span above. The context may have ended. What belongs to the lease
// rather than to a call, as a renewal or a loss, has the values of the context that
// the lease was acquired with, and no end. A hook must not keep it, and printing an
// event leaves it out: its values are for no log.
type Trace struct {
	// Acquired is called once for each call that acquires, takes over or resumes a lease, when it
	// has been won or given up; for several keys at once, for each lease and each failure of
	// the call.
	Acquired func(AcquireEvent)
	// Extended is called once per Extend and per attempt to renew.
	Extended func(ExtendEvent)
	// Lost is called when a lease expires, or a majority no longer holds it,
	// before it is released or handed over.
	Lost func(LostEvent)
	// Released is called once per lease, by Release, HandOver or Close.
	Released func(ReleaseEvent)
	// Node is called when a connection to a node has been made or has ended, and
	// when a node that answers has turned out to be no voter.
	Node func(NodeEvent)
}

// callNow calls hook on the current goroutine, instead of submitting it to a pool.
func callNow(hook func()) { hook() }

// AcquireEvent is the end of an acquisition.
type AcquireEvent struct {
	Key      string
	Token    string        // digest; "" without a lease
	Attempts int           // rounds tried
	Elapsed  time.Duration // from the call to its end, waiting included
	Validity time.Duration // what was left when the lease was won
	Err      error         // nil if it was won
	Fence    fence.Token   // 0 without Config.Fenced

	Context context.Context `json:"-"` // the call's
}

// ExtendEvent is the end of an extension.
type ExtendEvent struct {
	Key       string
	Token     string
	Renewal   bool          // by KeepAlive or Do, not by a call of Extend
	Remaining time.Duration // afterwards
	Err       error

	Context context.Context `json:"-"` // the call's, or the lease's if it is a Renewal
}

// LostEvent is the loss of a lease.
type LostEvent struct {
	Key   string
	Token string
	Held  time.Duration // since it was acquired
	Err   error         // why
	Fence fence.Token   // 0 without Config.Fenced

	Context context.Context `json:"-"` // the lease's
}

// ReleaseEvent is the end of a release.
type ReleaseEvent struct {
	Key       string
	Token     string
	Held      time.Duration // since it was acquired
	Remaining time.Duration // what was left of the validity when Release was called; 0 if it was Lost
	Elapsed   time.Duration // how long the release took
	Err       error
	Fence     fence.Token // 0 without Config.Fenced

	Context context.Context `json:"-"` // the call's, or the lease's if Close has released it
}

// NodeEvent is a connection that begins or ends, or a node that may not vote.
type NodeEvent struct {
	Node string
	Up   bool
	Err  error // why it ended or could not be made, or why the node is no voter
}

// Join returns a Trace that calls the hooks of a and then those of b. Either may be
// nil.
func Join(a, b *Trace) *Trace {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return &Trace{
		Acquired: chainHooks(a.Acquired, b.Acquired),
		Extended: chainHooks(a.Extended, b.Extended),
		Lost:     chainHooks(a.Lost, b.Lost),
		Released: chainHooks(a.Released, b.Released),
		Node:     chainHooks(a.Node, b.Node),
	}
}

func chainHooks[E any](a, b func(E)) func(E) {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return func(e E) { a(e); b(e) }
}

// String is the event without its context.
func (e AcquireEvent) String() string {
	type plain AcquireEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String is the event without its context.
func (e ExtendEvent) String() string {
	type plain ExtendEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String is the event without its context.
func (e LostEvent) String() string {
	type plain LostEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// String is the event without its context.
func (e ReleaseEvent) String() string {
	type plain ReleaseEvent
	e.Context = nil
	return fmt.Sprintf("%+v", plain(e))
}

// detachedContext is the context that the lease was acquired with, without its end.
func (l *Lease) detachedContext() context.Context { return context.WithoutCancel(l.parent) }

func (t *Trace) acquireFailed(ctx context.Context, why *AttemptError) {
	if t.Acquired != nil {
		t.Acquired(AcquireEvent{Key: why.Key, Attempts: why.Attempts, Elapsed: why.Elapsed, Err: why, Context: ctx})
	}
}

func (t *Trace) acquired(l *Lease, begun clock.Instant) {
	if t.Acquired != nil {
		l.mu.Lock()
		validity := l.validityLeft(l.won)
		l.mu.Unlock()
		t.Acquired(AcquireEvent{
			Key: l.key, Token: l.token.Digest(), Attempts: l.attempts,
			Elapsed: l.won.Lower(begun), Validity: validity,
			Fence: l.fence, Context: l.parent,
		})
	}
}

func (t *Trace) extended(ctx context.Context, l *Lease, renewal bool, err error) {
	if t.Extended != nil {
		t.Extended(ExtendEvent{Key: l.key, Token: l.token.Digest(), Renewal: renewal, Remaining: l.Remaining(), Err: err, Context: ctx})
	}
}

func (t *Trace) lost(l *Lease, held time.Duration, err error) {
	if t.Lost != nil {
		t.Lost(LostEvent{Key: l.key, Token: l.token.Digest(), Held: held, Err: err, Fence: l.fence, Context: l.detachedContext()})
	}
}

func (t *Trace) released(ctx context.Context, l *Lease, begun clock.Instant, remaining time.Duration, err error) {
	if t.Released != nil {
		t.Released(ReleaseEvent{
			Key: l.key, Token: l.token.Digest(), Held: begun.Lower(l.won), Remaining: remaining,
			Elapsed: l.locker.clock.Now().Lower(begun), Err: err, Fence: l.fence, Context: ctx,
		})
	}
}

func (t *Trace) nodeChanged(e NodeEvent) {
	if t.Node != nil {
		t.Node(e)
	}
}

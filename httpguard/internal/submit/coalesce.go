package submit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// errHeldLocally rejects a duplicate of a submission that this process is handling.
var errHeldLocally = fmt.Errorf("httpguard: duplicate submission in this process: %w", redlock.ErrHeld)

// A lockAttempt is one attempt by SubmitOnce to lock a request. Concurrent duplicates in this process share its
// result. Separate attempts would queue behind each other, and the delay would make the Locker appear unavailable.
type lockAttempt struct {
	done      chan struct{} // closed when the attempt has ended, so that waiting duplicates can read its result
	admission Admission     // result for the waiting duplicates
}

// attemptTable lets duplicate requests in this process share the lock attempts of one SubmitOnce middleware. An
// attempt is open, and in the table, while it is running or a localLease keeps it there to reject duplicates.
type attemptTable struct {
	mu   sync.Mutex              // guards the map of attempts
	open map[string]*lockAttempt // by lock key, the running or successful attempts whose result duplicates share
}

// loadOrCreate returns the lock attempt for key whose result a duplicate request can share. If
// there is none, it creates one, which the caller must run.
func (t *attemptTable) loadOrCreate(key string) (attempt *lockAttempt, created bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if existing := t.open[key]; existing != nil {
		return existing, false
	}
	attempt = &lockAttempt{done: make(chan struct{}), admission: Admission{Decision: Abandoned}}
	if t.open == nil {
		t.open = map[string]*lockAttempt{}
	}
	t.open[key] = attempt
	return attempt, true
}

// remove stops new requests for key from sharing attempt's result. It leaves a newer attempt for key in place.
func (t *attemptTable) remove(key string, attempt *lockAttempt) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open[key] == attempt {
		delete(t.open, key)
	}
}

// Admit decides whether a request may run, by locking key or by sharing the result of a duplicate's attempt
// to do so. If the request may run, Admit also returns a lease, which may be local to this process.
func (g *Gate) Admit(ctx context.Context, key string) (Admission, Lease) {
	for {
		attempt, created := g.attempts.loadOrCreate(key)
		if created {
			return g.runAttempt(ctx, key, attempt)
		}
		select {
		case <-attempt.done:
		case <-ctx.Done():
			return Admission{Decision: Abandoned, Err: ctx.Err()}, nil
		}
		if attempt.admission.Decision != Abandoned { // retry if Abandoned: the client that made the attempt disconnected
			return attempt.admission, nil
		}
	}
}

// runAttempt tries to lock key, and publishes the result to the duplicates that wait for attempt.
func (g *Gate) runAttempt(ctx context.Context, key string, attempt *lockAttempt) (adm Admission, lease Lease) {
	leaveOpen := false
	defer func() { // deferred so that it runs even if the Locker panics
		if !leaveOpen {
			g.attempts.remove(key, attempt)
		}
		close(attempt.done)
	}()
	// Do not cancel the attempt when its client disconnects. A canceled attempt could
	// briefly leave the key locked without a holder, rejecting the next submission.
	lockCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.TTL)
	defer cancel()
	err := ctx.Err()
	if err == nil {
		lease, err = g.TryAcquire(lockCtx, key)
	}
	if err == nil && ctx.Err() != nil {
		lease.Release(lockCtx)
		lease, err = nil, ctx.Err()
	}
	adm = Admission{Decision: g.decide(ctx, err), Err: err}
	switch adm.Decision {
	case Refused:
		adm.Until = time.Now().Add(g.Remaining(lockCtx, key))
	case Admitted, Bypassed:
		attempt.admission = Admission{Refused, errHeldLocally, time.Now().Add(g.TTL + g.Margin)}
		// A localLease keeps rejecting duplicates in this process. Use one if the Locker is
		// unavailable, and with renewal, in case the Locker's lease is lost while the handler runs.
		switch {
		case adm.Decision == Bypassed:
			leaveOpen, lease = true, g.newLocalLease(key, attempt)
		case g.Renew || g.Automatic:
			leaveOpen, lease = true, &combinedLease{lease, g.newLocalLease(key, attempt)}
		}
		return adm, lease
	}
	attempt.admission = adm
	return adm, nil
}

// combinedLease pairs the Locker's lease with a local one, which keeps rejecting duplicates in this
// process if the Locker's lease is lost while the handler runs.
type combinedLease struct {
	lease Lease       // the distributed lease, which rejects duplicates in all instances
	local *localLease // rejects duplicates in this process only
}

// KeepAlive keeps the local and the distributed lease from expiring.
func (l *combinedLease) KeepAlive() {
	l.local.KeepAlive()
	l.lease.KeepAlive()
}

// Release releases the local lease and then the distributed one, whose error it returns.
func (l *combinedLease) Release(ctx context.Context) error {
	l.local.Release(ctx)
	return l.lease.Release(ctx)
}

// localLease keeps a finished lockAttempt in the attemptTable, so that this
// process rejects duplicates even while the Locker is unavailable.
type localLease struct {
	end   func()      // stops rejecting duplicates in this process, by removing the lock attempt from its table
	timer *time.Timer // ends the rejection of duplicates in this process when the lease expires
}

// newLocalLease returns a lease that makes this process reject duplicates of key, by keeping
// attempt in g.attempts. It expires after the same time as a lease from the Locker.
func (g *Gate) newLocalLease(key string, attempt *lockAttempt) *localLease {
	end := func() { g.attempts.remove(key, attempt) }
	return &localLease{end, time.AfterFunc(g.TTL+g.Margin, end)}
}

// KeepAlive cancels the expiry, so that the lease lasts until Release.
func (l *localLease) KeepAlive() { l.timer.Stop() }

// Release stops rejecting duplicates in this process.
func (l *localLease) Release(context.Context) error {
	l.timer.Stop()
	l.end()
	return nil
}

// decide returns the decision for a request whose lock attempt returned err.
func (g *Gate) decide(ctx context.Context, err error) Decision {
	switch {
	case err == nil:
		return Admitted
	case errors.Is(err, redlock.ErrHeld):
		return Refused
	case ctx.Err() != nil:
		return Abandoned
	case g.RequireLock:
		return Unavailable
	}
	return Bypassed
}

package httpguard

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// errHere refuses what is the same as something that this process is working on.
var errHere = fmt.Errorf("%w in this process", redlock.ErrHeld)

// question is what one process asks the lock about one submission. Equal ones that come
// meanwhile take its answer: a hundred questions at once would wait for each other, until
// it looked as if the lock were away.
type question struct {
	answered chan struct{} // closed when what follows is known
	verdict                // for the others
}

// verdict is what becomes of a submission, and why.
type verdict struct {
	Decision
	err   error
	until time.Time // when the one that is in its way may end, if it is Refused
}

// questions are those of one SubmitOnce.
type questions struct {
	mu   sync.Mutex // guards open
	open map[string]*question
}

// find is the question about key that is open, or one that the caller has to answer.
func (q *questions) find(key string) (found *question, mine bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if found = q.open[key]; found != nil {
		return found, false
	}
	found = &question{answered: make(chan struct{}), verdict: verdict{Decision: Abandoned}}
	q.open[key] = found
	return found, true
}

func (q *questions) forget(key string, of *question) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open[key] == of {
		delete(q.open, key)
	}
}

// ask is whether the submission that key names may go on. If it does, there is a lease,
// which may be on nothing but this process.
func (s *submitOnce) ask(ctx context.Context, key string) (verdict, Lease) {
	for {
		q, mine := s.questions.find(key)
		if mine {
			return s.answer(ctx, key, q)
		}
		select {
		case <-q.answered:
		case <-ctx.Done():
			return verdict{Decision: Abandoned, err: ctx.Err()}, nil
		}
		if q.Decision != Abandoned { // the client of the one that asked has gone
			return q.verdict, nil
		}
	}
}

// answer asks the lock, for this submission and for the others that wait for q.
func (s *submitOnce) answer(ctx context.Context, key string, q *question) (v verdict, lease Lease) {
	stays := false
	defer func() { // also if the lock panics
		if !stays {
			s.questions.forget(key, q)
		}
		close(q.answered)
	}()
	begun := time.Now()
	// The question outlives its client. One that was broken off might leave the key to
	// nobody for a moment, in which the next would be refused.
	asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.TTL)
	defer cancel()
	err := ctx.Err()
	if err == nil {
		lease, err = s.locker.TryAcquire(asking, key)
	}
	if err == nil && ctx.Err() != nil {
		lease.Release(asking)
		lease, err = nil, ctx.Err()
	}
	v = verdict{Decision: s.decide(ctx, err), err: err}
	switch v.Decision {
	case Refused:
		v.until = time.Now().Add(s.locker.Remaining(asking, key))
	case Admitted, Bypassed:
		q.verdict = verdict{Refused, errHere, begun.Add(s.TTL + s.margin)}
		// This process knows what it does itself, also where nobody can say what others do,
		// or where that comes to be so while it works.
		switch {
		case v.Decision == Bypassed:
			stays, lease = true, s.unguarded(key, q)
		case s.Renew:
			stays, lease = true, &guarded{lease, s.unguarded(key, q)}
		}
		return v, lease
	}
	q.verdict = v
	return v, nil
}

// guarded is a lease with an open question beside it, which stays if the lease is lost.
type guarded struct {
	lease Lease
	here  *unguarded
}

// KeepAlive implements Lease.
func (g *guarded) KeepAlive() {
	g.here.KeepAlive()
	g.lease.KeepAlive()
}

// Release implements Lease.
func (g *guarded) Release(ctx context.Context) error {
	g.here.Release(ctx)
	return g.lease.Release(ctx)
}

// unguarded is a lease on nothing but an open question, so that this process does not work
// on the same twice while the lock cannot be asked.
type unguarded struct {
	end   func()
	timer *time.Timer
}

func (s *submitOnce) unguarded(key string, q *question) *unguarded {
	end := func() { s.questions.forget(key, q) }
	return &unguarded{end, time.AfterFunc(s.TTL+s.margin, end)}
}

// KeepAlive implements Lease.
func (u *unguarded) KeepAlive() { u.timer.Stop() }

// Release implements Lease.
func (u *unguarded) Release(context.Context) error {
	u.timer.Stop()
	u.end()
	return nil
}

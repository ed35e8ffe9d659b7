package rival

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

var quorumLock = Lock{
	Name: "quorumlock", Title: "quorumlock", Module: "github.com/quorumlock/quorumlock", Renews: true,
	Setup: "defaults: TTL 10 s, NodeTimeout 500 ms. DurableNodes on servers that this program starts, which are all too young to vote otherwise.",
	Does: []string{
		"a majority of all nodes",
		"a minority that is dead or hung delays nobody",
		"waiters of one process served in order",
		"its context ends before its validity does",
		"restarted nodes do not vote",
	},
	DoesNot: []string{"order between processes"},
	open:    func(s Site) (Locker, error) { return openQuorum(s, false) },
}

var fencedLock = Lock{
	Name: "quorumlock-fenced", Title: "quorumlock, fenced", Module: quorumLock.Module, Renews: true,
	Setup:   "the same with Fenced",
	Does:    append([]string{"a fence with every lease that rises across the quorum"}, quorumLock.Does...),
	DoesNot: quorumLock.DoesNot,
	open:    func(s Site) (Locker, error) { return openQuorum(s, true) },
}

func openQuorum(s Site, fenced bool) (Locker, error) {
	return Dial(s.URLs, redlock.Config{
		TTL:          s.TTL,
		Fenced:       fenced,
		KeyPrefix:    s.Prefix,
		DurableNodes: s.Fresh,
		Drift:        Drift(s.Lead),
		Trace:        s.Trace.redlock(),
	})
}

// Drift is what a Config without one allows for, and that nodes' timers run ahead.
func Drift(lead time.Duration) clock.Drift { return clock.Drift{Slack: 2*time.Millisecond + lead} }

// quorum is a redlock.Locker as a Locker and a Trier.
type quorum struct{ *redlock.Locker }

// Dial connects this project's lock.
func Dial(urls []string, c redlock.Config) (Locker, error) {
	l, err := redlock.Dial(urls, c)
	if err != nil {
		return nil, err
	}
	return quorum{l}, nil
}

func (q quorum) Acquire(ctx context.Context, key string) (Lease, error) {
	return orNil(q.Locker.Acquire(ctx, key))
}

func (q quorum) TryAcquire(ctx context.Context, key string) (Lease, error) {
	return orNil(q.Locker.TryAcquire(ctx, key))
}

// orNil keeps a lease that is not there from becoming an interface that is.
func orNil(l *redlock.Lease, err error) (Lease, error) {
	if err != nil {
		return nil, err
	}
	return l, nil
}

func (t Trace) redlock() *redlock.Trace {
	var to redlock.Trace
	if t.Renewed != nil {
		to.Extended = func(e redlock.ExtendEvent) { t.Renewed(e.Key, e.Err) }
	}
	if t.Lost != nil {
		to.Lost = func(redlock.LostEvent) { t.Lost() }
	}
	return &to
}

package jobs_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// Programs choose their alerts and fallbacks with errors.Is. The deadline is shorter than
// the NodeTimeout of one node.
func TestOutageOfOnlyNodeMatchesSentinels(t *testing.T) {
	sentinels := []error{
		redlock.ErrHeld, redlock.ErrNoQuorum, redlock.ErrTooSlow, redlock.ErrLost, redlock.ErrReleased,
		redlock.ErrClosed, redlock.ErrInvalid, jobs.ErrSkipped, context.Canceled, context.DeadlineExceeded,
	}
	noQuorum := []error{redlock.ErrNoQuorum}
	timedOut := []error{redlock.ErrNoQuorum, context.DeadlineExceeded}
	var (
		ctx   context.Context
		l     *redlock.Locker
		lease *redlock.Lease
	)
	for _, test := range []struct {
		name          string
		hung, refused []error
		call          func() error
	}{
		{"TryAcquire", timedOut, noQuorum, func() error { return dropResult(l.TryAcquire(ctx, "k")) }},
		{"TryAcquireAll", timedOut, noQuorum, func() error { return dropResult(l.TryAcquireAll(ctx, []string{"a", "b"})) }},
		{"TryDo", timedOut, noQuorum, func() error { return l.TryDo(ctx, "k", succeed) }},
		{"Acquire", timedOut, timedOut, func() error { return dropResult(l.Acquire(ctx, "k")) }},
		{"Do", timedOut, timedOut, func() error { return l.Do(ctx, "k", succeed) }},
		{"Extend", timedOut, noQuorum, func() error { return lease.Extend(ctx, 10*time.Second) }},
		{"Release", noQuorum, noQuorum, func() error { return lease.Release(ctx) }},
		{"Once", timedOut, noQuorum, func() error { return jobs.Once(ctx, l, "job", hold, succeed) }},
		{"Ensure", timedOut, timedOut, func() error { return jobs.Ensure(ctx, l, "job", hold, succeed) }},
	} {
		for fault, want := range map[string][]error{"hung": test.hung, "refused": test.refused} {
			t.Run(test.name+"/"+fault, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					c := newCluster(1)
					l = c.host(t, redlock.Config{}).Locker
					var err error
					if lease, err = l.Acquire(t.Context(), "held"); err != nil {
						t.Fatal(err)
					}
					if fault == "hung" {
						defer c[0].Stop()()
					} else {
						c[0].Set(func(b *nodetest.Behaviour) { b.Refuse = errors.New("refused") })
						c[0].Cut()
					}
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					err = test.call()
					got := slices.DeleteFunc(slices.Clone(sentinels), func(s error) bool { return !errors.Is(err, s) })
					if !slices.Equal(got, want) || redlock.Ran(err) {
						t.Errorf("%v matches %q with Ran %t, want %q without", err, got, redlock.Ran(err), want)
					}
				})
			})
		}
	}
}

func dropResult[T any](_ T, err error) error { return err }

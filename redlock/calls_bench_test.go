package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// A timedCall is one row of BenchmarkCalls. run makes the call on an unused key, and releases what it
// has acquired.
type timedCall struct {
	name string
	cfg  redlock.Config
	run  callFunc
}

type callFunc func(ctx context.Context, l *redlock.Locker, key string) error

func noWork(context.Context, *redlock.Lease) error { return nil }

// withLease returns a callFunc that acquires a lease, calls use unless it is nil, and releases the lease.
func withLease(acquire func(*redlock.Locker, context.Context, string) (*redlock.Lease, error), use func(context.Context, *redlock.Lease) error) callFunc {
	return func(ctx context.Context, l *redlock.Locker, key string) error {
		lease, err := acquire(l, ctx, key)
		if err != nil {
			return err
		}
		if use != nil {
			err = use(ctx, lease)
		}
		return errors.Join(err, lease.Release(ctx))
	}
}

func withSlot(acquire func(*redlock.Locker, context.Context, string, int) (*redlock.Lease, error)) callFunc {
	return withLease(func(l *redlock.Locker, ctx context.Context, key string) (*redlock.Lease, error) {
		return acquire(l, ctx, key, 3)
	}, nil)
}

func threeKeys(key string) []string { return []string{key + "a", key + "b", key + "c"} }

func withThreeKeys(acquire func(*redlock.Locker, context.Context, []string) (redlock.Leases, error)) callFunc {
	return func(ctx context.Context, l *redlock.Locker, key string) error {
		leases, err := acquire(l, ctx, threeKeys(key))
		if err != nil {
			return err
		}
		return leases.Release(ctx)
	}
}

func withDo(do func(*redlock.Locker, context.Context, string, func(context.Context, *redlock.Lease) error) error) callFunc {
	return func(ctx context.Context, l *redlock.Locker, key string) error { return do(l, ctx, key, noWork) }
}

type jobFunc func(context.Context, *redlock.Locker, string, time.Duration, func(context.Context, *redlock.Lease) error) error

func runJob(job jobFunc, work func(context.Context, *redlock.Lease) error) callFunc {
	return func(ctx context.Context, l *redlock.Locker, key string) error {
		return job(ctx, l, key, time.Hour, work)
	}
}

// doneJob is a job that has succeeded before BenchmarkCalls times anything.
const doneJob = "done"

func skipJob(job jobFunc) callFunc {
	return func(ctx context.Context, l *redlock.Locker, _ string) error {
		if err := job(ctx, l, doneJob, time.Hour, noWork); !errors.Is(err, jobs.ErrSkipped) {
			return fmt.Errorf("got %v, want ErrSkipped", err)
		}
		return nil
	}
}

func handOverAndRelease(ctx context.Context, l *redlock.Locker, key string) error {
	lease, err := l.Acquire(ctx, key)
	if err != nil {
		return err
	}
	token, err := lease.HandOver()
	if err != nil {
		return err
	}
	lease, err = l.TakeOver(ctx, key, token)
	if err != nil {
		return err
	}
	return lease.Release(ctx)
}

// elect waits until an Elector leads, uses it once, and stops it.
func elect(ctx context.Context, l *redlock.Locker, key string) error {
	leading := make(chan struct{}, 1)
	e, err := jobs.StartElector(ctx, l, key, func(ctx context.Context, _ *redlock.Lease) {
		leading <- struct{}{}
		<-ctx.Done()
	})
	if err != nil {
		return err
	}
	defer e.Stop()
	<-leading
	return errors.Join(e.IsLeader(ctx), e.Do(ctx, noWork))
}

// timedCalls returns the rows of BenchmarkCalls. The first is the one with which the others are compared.
func timedCalls(nodes []redlock.Node) []timedCall {
	type locker = redlock.Locker
	fenced, fair := redlock.Config{Fenced: true}, redlock.Config{Fair: true}
	return []timedCall{
		{name: "Acquire", run: withLease((*locker).Acquire, nil)},
		{name: "Acquire,Fenced", cfg: fenced, run: withLease((*locker).Acquire, nil)},
		{name: "Acquire,Fair", cfg: fair, run: withLease((*locker).Acquire, nil)},
		{name: "TryAcquire", run: withLease((*locker).TryAcquire, nil)},
		{name: "Do", run: withDo((*locker).Do)},
		{name: "TryDo", run: withDo((*locker).TryDo)},
		{name: "Extend", run: withLease((*locker).Acquire, func(ctx context.Context, lease *redlock.Lease) error {
			return lease.Extend(ctx, 20*time.Second)
		})},
		{name: "TakeOver", run: handOverAndRelease},
		{name: "AcquireAll", run: withThreeKeys((*locker).AcquireAll)},
		{name: "TryAcquireAll", run: withThreeKeys((*locker).TryAcquireAll)},
		{name: "DoAll", run: func(ctx context.Context, l *locker, key string) error {
			return l.DoAll(ctx, threeKeys(key), func(context.Context, redlock.Leases) error { return nil })
		}},
		{name: "AcquireShared", cfg: fair, run: withLease((*locker).AcquireShared, nil)},
		{name: "TryAcquireShared", cfg: fair, run: withLease((*locker).TryAcquireShared, nil)},
		{name: "DoShared", cfg: fair, run: withDo((*locker).DoShared)},
		{name: "AcquireSlot", run: withSlot((*locker).AcquireSlot)},
		{name: "TryAcquireSlot", run: withSlot((*locker).TryAcquireSlot)},
		{name: "DoSlot", run: func(ctx context.Context, l *locker, key string) error { return l.DoSlot(ctx, key, 3, noWork) }},
		{name: "Inspect", run: func(ctx context.Context, l *locker, key string) error {
			_, err := l.Inspect(ctx, key)
			return err
		}},
		{name: "Audit", run: func(ctx context.Context, l *locker, _ string) error {
			_, err := l.Audit(ctx)
			return err
		}},
		{name: "Once", run: runJob(jobs.Once, noWork)},
		{name: "Once,WithLimit", run: runJob(jobs.Once, jobs.WithLimit(time.Minute, noWork))},
		{name: "Once,skipped", run: skipJob(jobs.Once)},
		{name: "Ensure", run: runJob(jobs.Ensure, noWork)},
		{name: "Ensure,skipped", run: skipJob(jobs.Ensure)},
		{name: "Status", run: func(ctx context.Context, l *locker, _ string) error {
			_, _, err := jobs.Status(ctx, l, doneJob)
			return err
		}},
		{name: "Elector", run: elect},
		{name: "New,Ready,Close", run: func(ctx context.Context, _ *locker, _ string) error {
			l, err := redlock.New(nodes, redlock.Config{})
			if err != nil {
				return err
			}
			return errors.Join(l.Ready(ctx), l.Close(ctx))
		}},
	}
}

// BenchmarkCalls measures the rate of each uncontended call on three real servers, relative to
// that of Acquire and Release. Each iteration times both, and the result is the median.
// docs/performance.md has the command and the results.
func BenchmarkCalls(b *testing.B) {
	var urls []string
	for range 3 {
		urls = append(urls, redisproc.StartForTest(b, redisproc.Options{}).Addr())
	}
	nodes, err := redlock.ParseNodes(urls...)
	if err != nil {
		b.Fatal(err)
	}
	redlock.MarkUnused(b, nodes, redlock.Config{})
	connect := func(b *testing.B, cfg redlock.Config) *redlock.Locker {
		l, err := redlock.New(nodes, cfg)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { l.Close(context.Background()) })
		if err := l.Ready(b.Context()); err != nil {
			b.Fatal(err)
		}
		return l
	}
	plain := connect(b, redlock.Config{})
	if err := jobs.Once(b.Context(), plain, doneJob, time.Hour, noWork); err != nil {
		b.Fatal(err)
	}
	if _, _, err := jobs.Status(b.Context(), plain, doneJob); err != nil { // only the first call writes
		b.Fatal(err)
	}
	var keys atomic.Int64
	calls := timedCalls(nodes)
	for _, call := range calls {
		for _, workers := range []int{1, 32} {
			b.Run(fmt.Sprintf("%s/workers=%d", call.name, workers), func(b *testing.B) {
				l := connect(b, call.cfg)
				var rates, ratios []float64
				for b.Loop() {
					base := callRate(b, plain, calls[0].run, workers, &keys)
					rate := callRate(b, l, call.run, workers, &keys)
					rates, ratios = append(rates, rate), append(ratios, rate/base)
				}
				b.ReportMetric(slices.Sorted(slices.Values(ratios))[len(ratios)/2], "of-Acquire")
				b.ReportMetric(slices.Sorted(slices.Values(rates))[len(rates)/2], "calls/s")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// callRate returns how many calls per second the workers complete in a tenth of a second. keys
// supplies a new key for each.
func callRate(b *testing.B, l *redlock.Locker, run callFunc, workers int, keys *atomic.Int64) float64 {
	first, began := keys.Load(), time.Now()
	var group errgroup.Group
	for range workers {
		group.Go(func() error {
			for time.Since(began) < 100*time.Millisecond {
				if err := run(b.Context(), l, strconv.FormatInt(keys.Add(1), 10)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		b.Fatal(err)
	}
	return float64(keys.Load()-first) / time.Since(began).Seconds()
}

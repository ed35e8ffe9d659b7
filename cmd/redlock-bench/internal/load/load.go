// Package load runs concurrent workers that acquire, hold and release locks, and
// records the timing and result of every cycle.
package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/history"
)

// Config describes a workload in which each worker repeatedly acquires, holds and
// releases a lock.
type Config struct {
	Name    string
	Lockers []rival.Locker // shared by the workers
	Workers int
	Cycles  int // total for all workers; 0 means until stopped
	Seed    uint64

	Keys    func(worker int) []string // returns the keys that a worker picks from
	Try     bool                      // make one attempt instead of waiting for the holder
	Wait    time.Duration             // maximum wait for a key; 0 means no limit
	Hold    time.Duration
	Renew   bool          // keep leases alive while they are held
	Rate    int           // cycles started per second by all workers; 0 means back to back
	Backoff time.Duration // maximum pause after a failure; 0 means failurePause

	FirstID int            // ID of the first worker, to keep concurrent workloads apart
	Store   *history.Store // if not nil, receives one append per fenced lease
}

const (
	// KeysPerWorker is the number of keys that DistinctKeys returns.
	KeysPerWorker = 8
	// failurePause keeps nodes that are down, and answer at once, from being asked all
	// the time.
	failurePause = 10 * time.Millisecond
)

// DistinctKeys returns KeysPerWorker keys that no other worker uses.
func DistinctKeys(worker int) []string {
	return NumberedKeys(fmt.Sprintf("own:%d:", worker), KeysPerWorker)
}

// SingleKey returns one key that no other worker uses.
func SingleKey(worker int) []string { return []string{fmt.Sprint("kept:", worker)} }

// NumberedKeys returns n keys that consist of prefix and a number, starting at 0.
func NumberedKeys(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprint(prefix, i)
	}
	return keys
}

// Pool is the set of workers running a workload. All its times are offsets from the
// epoch passed to Start.
type Pool struct {
	Config
	epoch    time.Time
	workers  []*worker
	ctx      context.Context // ends when calls are given up
	cancel   context.CancelFunc
	stopping chan struct{} // closed when everybody is to stop after the cycle they are in
	done     chan struct{} // closed when all have stopped
}

// worker is one of a pool.
type worker struct {
	*Pool
	id, index int // among all workers, and among the pool's
	locker    rival.Locker
	names     []string
	rand      *rand.Rand
	timer     *time.Timer
	leases    int // under which it has written

	calling   atomic.Int64 // since when a call is under way; 0: none is
	releasing atomic.Bool  // which call that is

	mu         sync.Mutex // guards what follows, which others read while it works
	cycles     []Cycle
	appends    []history.Append
	firstError [numResults]error
}

// Start starts the workers. They run until ctx is canceled, all cycles are done, or
// Stop is called.
func (l Config) Start(ctx context.Context, epoch time.Time) *Pool {
	l.Backoff = cmp.Or(l.Backoff, failurePause)
	c := &Pool{Config: l, epoch: epoch, stopping: make(chan struct{}), done: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(ctx)
	var group sync.WaitGroup
	for i := range l.Workers {
		w := &worker{
			Pool: c, id: l.FirstID + i, index: i, locker: l.Lockers[i%len(l.Lockers)], names: l.Keys(i),
			rand: rand.New(rand.NewPCG(l.Seed, uint64(i))), timer: time.NewTimer(time.Hour),
		}
		c.workers = append(c.workers, w)
		todo := -1
		if l.Cycles > 0 {
			todo = (l.Cycles + l.Workers - 1 - i) / l.Workers
		}
		group.Go(func() { w.work(todo) })
	}
	go func() {
		group.Wait()
		close(c.done)
	}()
	return c
}

// Now returns the time since the epoch.
func (c *Pool) Now() time.Duration { return time.Since(c.epoch) }

// Sleep blocks for d, or until the pool is canceled.
func (c *Pool) Sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.ctx.Done():
	}
}

// Done returns a channel that is closed when all workers have stopped.
func (c *Pool) Done() <-chan struct{} { return c.done }

// Stop ends holds early and waits for the workers. It cancels the calls that are still
// in flight after timeout and returns their number; some of them may never return. Stop
// must be called only once.
func (c *Pool) Stop(timeout time.Duration) (abandoned int) {
	defer c.cancel()
	close(c.stopping)
	if c.waitDone(timeout) {
		return 0
	}
	abandoned = len(c.InFlight())
	c.cancel()
	c.waitDone(cli.CloseTimeout)
	return abandoned
}

// ended waits until all have stopped, or for so long.
func (c *Pool) waitDone(timeout time.Duration) bool {
	select {
	case <-c.done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Call is an acquire or release that is in flight.
type Call struct {
	Releasing bool
	Began     time.Duration
}

// InFlight returns the calls that have not returned yet.
func (c *Pool) InFlight() (calls []Call) {
	for _, w := range c.workers {
		if since := w.calling.Load(); since != 0 {
			calls = append(calls, Call{w.releasing.Load(), time.Duration(since)})
		}
	}
	return calls
}

// work does so many cycles, or with a negative number as many as there is time for.
func (w *worker) work(todo int) {
	defer w.timer.Stop()
	began := w.Now()
	for n := 0; n != todo && w.ctx.Err() == nil; n++ {
		due := w.Now()
		if w.Rate > 0 {
			// What is late is not left out: who wants a lock does not wait with that
			// until others have one.
			due = began + time.Duration(float64(n*w.Workers+w.index)/float64(w.Rate)*float64(time.Second))
			w.pause(due - w.Now())
		}
		select {
		case <-w.stopping:
			return
		default:
			w.runCycle(due)
		}
	}
}

// rest lets a time pass, or ends with the load.
func (w *worker) pause(d time.Duration) {
	if d <= 0 {
		return
	}
	w.timer.Reset(d)
	select {
	case <-w.timer.C:
	case <-w.stopping:
	case <-w.ctx.Done():
	}
}

func (w *worker) begin(releasing bool) time.Duration {
	now := max(w.Now(), 1)
	w.releasing.Store(releasing)
	w.calling.Store(int64(now))
	return now
}

func (w *worker) returned() time.Duration {
	w.calling.Store(0)
	return w.Now()
}

// once does one cycle, which was due at a moment.
func (w *worker) runCycle(due time.Duration) {
	c := Cycle{key: int32(w.rand.IntN(len(w.names))), Due: due, Called: w.begin(false)}
	lease, err := w.acquire(w.names[c.key])
	c.Acquired = w.returned()
	if err != nil {
		c.Acquired, c.Ended = 0, c.Acquired
		w.record(c, err)
		return
	}
	known, _ := lease.(rival.Known)
	if known != nil {
		c.Fence, c.Until = known.Fence(), c.Acquired+known.Remaining()
		if w.Renew {
			known.KeepAlive()
		}
	}
	end := w.holdLease(known)
	if errors.Is(end, errLost) {
		c.Lost = w.Now()
	}
	if known != nil && w.Renew {
		c.Until = 0 // of one that was lost it is not known, and the loss is what ended it
		if c.Lost == 0 {
			c.Until = w.Now() + known.Remaining()
		}
	}
	w.write(c)
	c.Released = w.begin(true)
	err = lease.Release(context.WithoutCancel(w.ctx))
	c.Ended = w.returned()
	if err != nil && errors.Is(end, errStopped) {
		end = nil // a release that failed did so whenever it was
	}
	w.record(c, errors.Join(end, err))
}

// record keeps a cycle, and pauses after a failure. Only one that succeeded from acquire
// to release, and whose lease lasted, is ok.
func (w *worker) record(c Cycle, err error) {
	c.Result = classify(err)
	w.mu.Lock()
	w.cycles = append(w.cycles, c)
	if w.firstError[c.Result] == nil {
		w.firstError[c.Result] = err
	}
	w.mu.Unlock()
	if c.Result >= Held {
		w.pause(rand.N(w.Backoff))
	}
}

// write appends to the guarded store under a lease's fence, if there are both: at the end
// of the lease, also when it was lost, since that is when a write may come too late.
func (w *worker) write(c Cycle) {
	if w.Store == nil || !c.Fence.Valid() {
		return
	}
	w.leases++
	a := history.Append{
		Entry:  history.Entry{Key: w.names[c.key], Fence: c.Fence, Element: fmt.Sprintf("%d/%d", w.id, w.leases)},
		Holder: w.id, Lease: w.leases, Called: w.Now(), Outcome: history.OK,
	}
	if err := w.Store.Append(a.Key, a.Fence, a.Element); err != nil {
		a.Outcome = history.Fail // the store refuses what is late, and nothing else goes wrong in it
	}
	a.Returned = w.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.appends = append(w.appends, a)
}

// acquire tries once or waits, as the load says.
func (w *worker) acquire(key string) (lease rival.Lease, err error) {
	ctx := w.ctx
	if trier, can := w.locker.(rival.Trier); can && w.Try {
		lease, err = trier.TryAcquire(ctx, key)
	} else {
		if w.Wait > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, w.Wait)
			defer cancel()
		}
		lease, err = w.locker.Acquire(ctx, key)
	}
	switch {
	case err == nil:
		return lease, nil
	case w.ctx.Err() != nil:
		return nil, fmt.Errorf("%w: %w", errStopped, err)
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%w: %w", errWaitTimeout, err)
	}
	return nil, err
}

// holdLease holds a lease for as long as the load says, and says why if it was shorter.
func (w *worker) holdLease(lease rival.Known) error {
	if w.Hold == 0 {
		return nil
	}
	var lost <-chan struct{}
	if lease != nil {
		lost = lease.Context().Done()
	}
	w.timer.Reset(w.Hold)
	select {
	case <-w.timer.C:
		return nil
	case <-lost:
		return fmt.Errorf("%w: %w", errLost, context.Cause(lease.Context()))
	case <-w.stopping:
	case <-w.ctx.Done():
	}
	return errStopped
}

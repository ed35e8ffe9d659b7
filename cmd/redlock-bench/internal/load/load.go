// Package load runs concurrent workers that acquire, hold and release locks. One such sequence is a
// cycle, whose timing and result the package records. A [Config] describes a workload, and a [Pool]
// is the workers that run it. Times are offsets from the pool's epoch. The history is the list of
// leases, which a checker later searches for two holders of one key.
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

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/journal"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/random"
)

// Config describes a workload in which each worker repeatedly acquires, holds and releases a lock.
type Config struct {
	Name    string        // identifies the workload in reports
	Lockers []peer.Locker // the lock clients, assigned to the workers in rotation
	Workers int           // number of concurrent workers
	Cycles  int           // number of cycles to run, for all workers together; 0 means until stopped
	Seed    uint64        // random seed for choosing keys

	Keys    func(worker int) []string // returns the keys that a worker picks from
	Try     bool                      // make one attempt instead of waiting for the holder
	Wait    time.Duration             // maximum wait for a key; 0 means no limit
	Hold    time.Duration             // how long each lease is held
	Renew   bool                      // keep leases alive while they are held
	Rate    int                       // cycles started per second by all workers; 0 means back to back
	Backoff time.Duration             // maximum pause after a failure; 0 means failurePause (10ms)

	FirstID   int            // ID of the first worker, to keep concurrent workloads apart
	Store     *journal.Store // if not nil, a fenced store to which each holder of a fencing token writes once
	CountOnly bool           // record no cycles, only the count and first error of each Result
}

const (
	// KeysPerWorker is the number of keys that DistinctKeys returns.
	KeysPerWorker = 8
	// failurePause is the default Backoff. It prevents a busy loop when calls
	// fail immediately because nodes are down.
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

// Pool is the set of workers running a workload. All its times are offsets from the epoch passed to Start.
type Pool struct {
	Config
	epoch    time.Time          // the time from which all offsets count
	workers  []*worker          // the Config.Workers workers, by index
	ctx      context.Context    // canceled to abort calls in flight
	cancel   context.CancelFunc // cancels ctx
	stopping chan struct{}      // closed to stop the workers after their current cycle
	done     chan struct{}      // closed when all workers have stopped
}

// A worker runs cycles sequentially on one goroutine.
type worker struct {
	*Pool
	id, index int         // id names the worker in the history, across pools; index is its position in Pool.workers
	locker    peer.Locker // the one of Config.Lockers that this worker uses
	names     []string    // the keys that the worker picks from
	rand      *rand.Rand  // picks each cycle's key
	timer     *time.Timer // reused for every pause and hold
	leases    int         // counts the worker's writes to Config.Store, to give each a unique value

	callBegan atomic.Int64 // start time of the acquire or release in flight, or 0 if there is none
	releasing atomic.Bool  // whether the call in flight is a release, not an acquire

	mu         sync.Mutex        // guards the fields below
	cycles     []Cycle           // finished and not yet drained, oldest first
	counts     [numResults]int64 // number of finished cycles, indexed by Result
	firstError [numResults]error // the first error of each kind, indexed by Result
}

// Start starts the workers. They run until ctx is canceled, all cycles are done, or Stop is called.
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

// Stop tells the workers to release their leases and start no new cycles, and waits for them. It
// cancels the calls that are still in flight after timeout and returns their number; some of them
// may never return. Stop must be called only once.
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

// waitDone waits up to timeout and reports whether all workers have stopped.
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
	Releasing bool          // true for a release, false for an acquire
	Began     time.Duration // start time, relative to the pool's epoch
}

// InFlight returns the calls that have not returned yet.
func (c *Pool) InFlight() (calls []Call) {
	for _, w := range c.workers {
		if since := w.callBegan.Load(); since != 0 {
			calls = append(calls, Call{w.releasing.Load(), time.Duration(since)})
		}
	}
	return calls
}

// work runs todo cycles. If todo is negative, it runs until the pool stops.
func (w *worker) work(todo int) {
	defer w.timer.Stop()
	began := w.Now()
	for n := 0; n != todo && w.ctx.Err() == nil; n++ {
		due := w.Now()
		if w.Rate > 0 {
			// Never skip overdue cycles: real requests keep arriving during a stall, so skipping them
			// would hide latency (coordinated omission).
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

// pause blocks for d or until the pool stops.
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

// beginCall records an acquire or release for InFlight, and returns its start time, which is never 0.
func (w *worker) beginCall(releasing bool) time.Duration {
	now := max(w.Now(), 1)
	w.releasing.Store(releasing)
	w.callBegan.Store(int64(now))
	return now
}

// endCall records that no call is in flight, and returns the current time.
func (w *worker) endCall() time.Duration {
	w.callBegan.Store(0)
	return w.Now()
}

// runCycle acquires, holds and releases one lock. due is the scheduled start time.
func (w *worker) runCycle(due time.Duration) {
	c := Cycle{key: int32(w.rand.IntN(len(w.names))), Due: due, Called: w.beginCall(false)}
	lease, err := w.acquire(w.names[c.key])
	c.Acquired = w.endCall()
	if err != nil {
		c.Acquired, c.Ended = 0, c.Acquired
		w.record(c, err)
		return
	}
	known, _ := lease.(peer.RenewableLease)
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
		c.Until = 0 // if the lease was lost, its expiry is unknown and it counts as held until c.Lost
		if c.Lost == 0 {
			c.Until = w.Now() + known.Remaining()
		}
	}
	w.write(c)
	c.Released = w.beginCall(true)
	err = lease.Release(context.WithoutCancel(w.ctx))
	c.Ended = w.endCall()
	if err != nil && errors.Is(end, errStopped) {
		end = nil // a failed release counts as a failure even during shutdown
	}
	w.record(c, errors.Join(end, err))
}

// record classifies and stores a cycle, and backs off if it failed.
func (w *worker) record(c Cycle, err error) {
	c.Result = classify(err)
	w.mu.Lock()
	w.counts[c.Result]++
	if !w.CountOnly {
		w.cycles = append(w.cycles, c)
	}
	if w.firstError[c.Result] == nil {
		w.firstError[c.Result] = err
	}
	w.mu.Unlock()
	if c.Result >= Held {
		w.pause(random.N(w.Backoff))
	}
}

// write appends to Store with the cycle's fencing token, if there are both. Workers call it just
// before releasing, even if the lease was lost, so that Store also sees writes with stale tokens.
func (w *worker) write(c Cycle) {
	if w.Store == nil || !c.Fence.Valid() {
		return
	}
	w.leases++
	a := history.Append{
		Entry:  history.Entry{Key: w.names[c.key], Fence: c.Fence, Element: fmt.Sprintf("%d/%d", w.id, w.leases)},
		Holder: w.id, Lease: w.leases, Called: w.Now(),
	}
	w.Store.Append(a, w.Now)
}

// acquire makes one attempt if Try is set and the locker supports it. Otherwise
// it waits for the lock, for at most Wait if that is set.
func (w *worker) acquire(key string) (lease peer.Lease, err error) {
	ctx := w.ctx
	if trier, can := w.locker.(peer.Trier); can && w.Try {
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

// holdLease blocks for the configured hold time. It returns an error early if
// the lease is lost or the pool stops. lease may be nil.
func (w *worker) holdLease(lease peer.RenewableLease) error {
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

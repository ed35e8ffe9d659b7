package markers

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// forEachFairConfig runs test with and without Fenced, on three servers that can vote.
func forEachFairConfig(t *testing.T, test func(*testing.T, redlock.Config, []*server)) {
	slow(t)
	parallel(t)
	for name, fenced := range map[string]bool{"default": false, "Fenced": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg, servers := short, startServers(t, 3)
			cfg.Fair, cfg.Fenced = true, fenced
			provision(t, cfg, servers...)
			newClient(t, nodesOf(servers...), cfg).waitVoters(len(servers))
			test(t, cfg, servers)
		})
	}
}

func TestWriterOutwaitsReaderWhoseNodesLostIt(t *testing.T) {
	forEachFairConfig(t, func(t *testing.T, cfg redlock.Config, servers []*server) {
		writer := newClient(t, nodesOf(servers...), cfg)
		writer.cycle("k")
		reader, err := newClient(t, nodesOf(servers...), cfg).AcquireShared(t.Context(), "k")
		check(t, err)
		for _, s := range servers[:2] {
			if cfg.Fenced {
				s.restart(redisproc.Wipe)
			} else {
				s.Do("flushall")
			}
		}
		writer.acquire("k")
		if left := reader.Remaining(); left > 0 {
			t.Errorf("the writer overlaps a reader that has %v left", left)
		}
	})
}

// A room checks that valid leases do not conflict.
type room struct {
	t      *testing.T
	slots  int // how many exclusive leases may be valid together
	mu     sync.Mutex
	leases map[*redlock.Lease]bool
	visits int
}

func (r *room) visit(_ context.Context, lease *redlock.Lease) error {
	r.mu.Lock()
	r.leases[lease] = true
	r.visits++
	random := rand.New(rand.NewPCG(uint64(r.visits), 1))
	// A lease never becomes valid again, so all that count were valid at the start.
	var readers, writers int
	for l := range r.leases {
		if valid := l.Remaining() > 0; valid && l.Shared() {
			readers++
		} else if valid {
			writers++
		}
	}
	r.mu.Unlock()
	if writers > r.slots || writers > 0 && readers > 0 {
		r.t.Errorf("%s has %d writers and %d readers", lease.Key(), writers, readers)
	}
	time.Sleep(time.Duration(random.Int64N(int64(40 * time.Millisecond))))
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.leases, lease)
	return nil
}

func (r *room) waitForVisits(n int) {
	count := func() int { r.mu.Lock(); defer r.mu.Unlock(); return r.visits }
	n += count()
	poll.UntilWithBackoff(r.t, "more leases", func() bool { return count() >= n })
}

func TestReadersAndSlotsStaySafeAcrossRestarts(t *testing.T) {
	forEachFairConfig(t, func(t *testing.T, cfg redlock.Config, servers []*server) {
		lock, semaphore := &room{t: t, slots: 1, leases: map[*redlock.Lease]bool{}}, &room{t: t, slots: 2, leases: map[*redlock.Lease]bool{}}
		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		defer all.Wait()
		defer cancel()
		for i := range 4 {
			c := newClient(t, nodesOf(servers...), cfg)
			do := c.DoShared
			if i == 0 {
				do = c.Do
			}
			all.Go(func() {
				for ctx.Err() == nil {
					do(ctx, "k", lock.visit) // leases may be lost
				}
			})
			all.Go(func() {
				for ctx.Err() == nil {
					c.DoSlot(ctx, "s", semaphore.slots, semaphore.visit)
				}
			})
		}
		progress := func() { lock.waitForVisits(20); semaphore.waitForVisits(20) }
		progress()
		check(t, servers[0].Kill())
		progress()
		servers[0].restart(redisproc.Wipe)
		servers[1].restart(redisproc.Wipe)
		progress()
		servers[2].restart(redisproc.Keep)
		progress()
	})
}

package redlock

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

// Four clients compete for each of 300 keys, so many winners lack a node. The
// largest tolerated minority then fails before the first renewal. Run with -v
// for the figures.
func TestContendedLeasesSurviveMinorityFailure(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, n := range []int{3, 5} {
		for _, fault := range []string{"killed", "cut off"} {
			t.Run(fmt.Sprintf("%d nodes, %s", n, fault), func(t *testing.T) {
				t.Parallel()
				checkContendedLeasesSurvive(t, n, fault == "killed")
			})
		}
	}
}

func checkContendedLeasesSurvive(t *testing.T, n int, kill bool) {
	const clients, keys = 4, 300
	servers, direct := startServers(t, n)
	MarkUnused(t, direct, Config{})
	minority := n - quorum.Majority(n)

	var renewed sync.Map // by token digest
	cfg := realServerConfig()
	cfg.TTL, cfg.NodeTimeout = 10*time.Second, time.Second
	cfg.Trace = &Trace{Extended: func(e ExtendEvent) {
		if e.Err == nil {
			renewed.Store(e.Token, true)
		}
	}}
	var lockers []*Locker
	var proxies, failing []*redisproc.Proxy
	for c := range clients {
		var nodes []Node
		for i, s := range servers {
			p := proxyTo(t, s)
			// Two zones, each with two clients. One has a bare majority of the nodes.
			trip := time.Duration(c/2) * 20 * time.Millisecond
			if (i < quorum.Majority(n)) != (c%2 == 0) {
				trip += 120 * time.Millisecond
			}
			p.Away(trip)
			proxies = append(proxies, p)
			if i < minority {
				failing = append(failing, p)
			}
			nodes = append(nodes, Redis(&redis.Options{Addr: p.Addr(), DialTimeout: hangTimeout}))
		}
		l, err := New(nodes, cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			ctx, cancel := context.WithCancel(context.Background())
			cancel() // do not wait for the failed nodes
			l.Close(ctx)
		})
		lockers = append(lockers, l)
	}

	leases := competeForKeys(t, lockers, keys)
	for _, p := range proxies {
		poll.Equal(t, "requests on their way", 0, p.Pending)
	}
	var lacking, exposed int // leases that lack a node, and that the fault leaves without a quorum
	holders := readHolders(t, servers, leases)
	for k, lease := range leases {
		var all, surviving int
		for i := range servers {
			if holders[i][k] == string(lease.Token()) {
				all++
				if i >= minority {
					surviving++
				}
			}
		}
		if all < n {
			lacking++
		}
		if surviving < quorum.Majority(n) {
			exposed++
		}
	}

	if kill {
		for _, s := range servers[:minority] {
			if err := s.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	} else {
		for _, p := range failing {
			p.Hole(redisproc.Both)
		}
	}
	for _, lease := range leases {
		lease.KeepAlive() // only now, so that the fault precedes the first renewal on any machine
	}
	poll.Equal(t, "leases that are neither renewed nor lost", 0, func() (open int) {
		for _, lease := range leases {
			if _, ok := renewed.Load(lease.Token().Digest()); !ok && lease.Remaining() > 0 {
				open++
			}
		}
		return open
	})

	var lost []error
	for _, lease := range leases {
		if err := lease.endCause(); err != nil {
			lost = append(lost, err)
		}
	}
	t.Logf("of %d leases, %d lacked a node, %d were left without a quorum, and %d were lost", keys, lacking, exposed, len(lost))
	if len(lost) > 0 {
		t.Errorf("%d leases were lost, the first with: %v", len(lost), lost[0])
	}
	if exposed < keys/10 {
		t.Errorf("the fault left only %d leases without a quorum, want at least %d", exposed, keys/10)
	}
	for _, l := range lockers {
		for i := range minority {
			poll.Equal(t, "client has noticed the fault", true, func() bool {
				refreshConnections(l)
				return l.nodes.Unavailable(i, l.clock.Now()) != nil
			})
		}
	}
}

// competeForKeys has all lockers try each of n keys at once, and returns the
// winners' leases.
func competeForKeys(t *testing.T, lockers []*Locker, n int) []*Lease {
	for _, l := range lockers {
		<-l.ready
	}
	leases := make([]*Lease, n)
	var all sync.WaitGroup
	for k := range leases {
		if k%50 == 0 { // in a larger burst, one client could be far ahead of the others
			all.Wait()
		}
		all.Go(func() {
			var winner atomic.Pointer[Lease]
			for deadline := time.Now().Add(hangTimeout); winner.Load() == nil && time.Now().Before(deadline); {
				var calls sync.WaitGroup
				for _, l := range lockers {
					calls.Go(func() {
						if lease, err := l.TryAcquire(t.Context(), fmt.Sprint("job:", k)); err == nil && winner.Swap(lease) != nil {
							t.Errorf("two holders of %s", lease.Key())
						}
					})
				}
				calls.Wait()
			}
			leases[k] = winner.Load()
			if leases[k] == nil {
				t.Errorf("key %d has no winner", k)
			}
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return leases
}

// readHolders returns the value of each lease's key, by server.
func readHolders(t *testing.T, servers []*realServer, leases []*Lease) (holders [][]any) {
	args := []any{"mget"}
	for _, lease := range leases {
		args = append(args, lease.Key())
	}
	for _, s := range servers {
		holders = append(holders, s.do(t, args...).([]any))
	}
	return holders
}

package redlock

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

var awaitedLeases = flag.Int("restore.leases", 2, "leases for each case of TestAwaitedLeasesSurviveMinorityFailure")

// leasesPerFault limits the load, because all waiters share this process with the holder.
const leasesPerFault = 25

// Each lease has a bare majority and many waiters, which take the nodes that it needs once the
// largest tolerated minority has failed. All times are the defaults. Run with -v for the figures.
func TestAwaitedLeasesSurviveMinorityFailure(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, n := range []int{3, 5} {
		for _, waiters := range []int{12, 48} {
			for _, fault := range []string{"hung", "killed", "cut off"} {
				t.Run(fmt.Sprintf("%d nodes, %d waiters, %s", n, waiters, fault), func(t *testing.T) {
					if waiters > 12 && raceEnabled() {
						t.Skip("under the race detector, this many waiters starve the holder of CPU time")
					}
					t.Parallel()
					lost := 0
					for left := *awaitedLeases; left > 0; left -= leasesPerFault {
						t.Run("", func(t *testing.T) { lost += countAwaitedLeasesLost(t, n, min(left, leasesPerFault), waiters, fault) })
					}
					t.Logf("%d of %d leases were lost", lost, *awaitedLeases)
				})
			}
		}
	}
}

func countAwaitedLeasesLost(t *testing.T, n, keys, waiters int, fault string) (lost int) {
	servers, _ := startServers(t, n)
	q := quorum.Majority(n)
	var addrs []string
	var failures []func() error
	for i, s := range servers {
		addr := s.Addr()
		switch {
		case i >= n-q:
		case fault == "hung":
			failures = append(failures, s.Stop)
		case fault == "killed":
			failures = append(failures, s.Kill)
		default:
			p := proxyTo(t, s)
			addr, failures = p.Addr(), append(failures, func() error { p.Hole(redisproc.Both); return nil })
		}
		addrs = append(addrs, addr)
	}

	var renewed sync.Map // by key
	holder := openImpatiently(t, addrs, &Trace{Extended: func(e ExtendEvent) {
		if e.Err == nil {
			renewed.Store(e.Key, true)
		}
	}})
	var others []*Locker
	for range waiters {
		others = append(others, openImpatiently(t, addrs, nil))
	}
	leases := make([]*Lease, keys)
	for k := range leases {
		leases[k] = acquireBareMajority(t, holder, servers, fmt.Sprint("job:", k))
	}

	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	for _, l := range others {
		for _, lease := range leases {
			waiting.Go(func() {
				if _, err := l.Acquire(ctx, lease.Key()); err == nil && lease.Remaining() > 0 {
					t.Errorf("two holders of %s", lease.Key())
				}
			})
		}
	}
	for _, l := range others {
		for _, lease := range leases {
			poll.Equal(t, "waiter has made an attempt", true, func() bool { return l.queue.LastFailure(lease.Key()) != nil })
		}
	}

	for i, values := range readHolders(t, servers, leases) {
		for k, lease := range leases {
			if has := values[k] == string(lease.Token()); has != (i < q) {
				t.Fatalf("setup: node %d has the key %s: %t", i+1, lease.Key(), has)
			}
		}
	}
	for _, fail := range failures {
		if err := fail(); err != nil {
			t.Fatal(err)
		}
	}
	for _, lease := range leases {
		lease.KeepAlive() // only now, so that the fault precedes the first renewal on any machine
	}
	for _, lease := range leases {
		poll.Equal(t, "lease is renewed or lost", true, func() bool {
			_, ok := renewed.Load(lease.Key())
			return ok || lease.Remaining() == 0
		})
		if err := lease.endCause(); err != nil {
			lost++
			if lost == 1 {
				t.Error(err)
			}
		}
	}
	return lost
}

// openImpatiently returns a connected Locker with the default times, whose Close does not wait
// for failed nodes.
func openImpatiently(t *testing.T, addrs []string, trace *Trace) *Locker {
	var nodes []Node
	for _, addr := range addrs {
		nodes = append(nodes, Redis(&redis.Options{Addr: addr}))
	}
	MarkUnused(t, nodes, Config{})
	l, err := New(nodes, Config{Trace: trace})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(t.Context()) }) // that context is done by then
	for i := range nodes {
		poll.Equal(t, "node is connected", true, func() bool { return l.nodes.FirstConnectDone(i) && l.nodes.Unavailable(i, l.clock.Now()) == nil })
	}
	return l
}

// acquireBareMajority acquires key on the first majority of servers, and leaves it free on the rest.
func acquireBareMajority(t *testing.T, l *Locker, servers []*realServer, key string) *Lease {
	rest := servers[quorum.Majority(len(servers)):]
	for _, s := range rest {
		s.do(t, "set", key, "competitor")
	}
	lease, err := l.Acquire(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	for i := range servers {
		poll.Equal(t, "node has replied", true, func() bool { return lease.tracker.IsSettled(i) })
	}
	for _, s := range rest {
		s.do(t, "del", key)
	}
	return lease
}

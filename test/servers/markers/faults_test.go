package markers

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

type causes = []node.QuarantineCause

// A byClient holds a value for a B that is already running and one for a new B.
type byClient[T any] struct{ running, fresh T }

func (b byClient[T]) of(v variant) T {
	if v.running {
		return b.running
	}
	return b.fresh
}

// The quarantine for smallerTTL, five seconds, is long enough for B to see it after a
// stall, and ends long before a lease of largerTTL.
const (
	largerTTL  = 14800 * time.Millisecond
	smallerTTL = 3900 * time.Millisecond
)

// With the zero Config, each fault leaves one holder. With BestEffort it gives two, which
// shows that the fault is real.
func TestFaultLeavesOneHolder(t *testing.T) {
	parallel(t)
	var (
		restart   = byClient[causes]{causes{node.CauseRestart}, causes{node.CauseRestart}}
		dataLoss  = byClient[causes]{causes{node.CauseDataLoss}, causes{node.CauseNewMarker}}
		clockJump = byClient[causes]{causes{node.CauseClockJump}, causes{node.CauseClockJump}}
		failover  = byClient[causes]{causes{node.CauseFailover}, causes{node.CauseFailover}}
		none      = byClient[causes]{}

		lone    = []int{0}
		lasting = []variant{{running: true, lasting: true}} // runs with -short too
		fenced  = []variant{{fenced: true, running: true}, {fenced: true}}
	)
	for _, tc := range []struct {
		scenario
		causes byClient[causes]
		extra  []variant // besides those of every scenario
	}{
		// The victim loses the lock, although its uptime reveals no restart.
		{scenario{name: "FLUSHALL", fault: command("flushall")}, dataLoss, slices.Concat(lasting, fenced)},
		{scenario{name: "FLUSHALL on a lone server", listA: lone, listB: lone, fault: command("flushall")}, dataLoss, lasting},
		{scenario{name: "FLUSHDB", fault: command("flushdb")}, dataLoss, nil},
		{scenario{name: "FLUSHDB on a lone server", listA: lone, listB: lone, fault: command("flushdb")}, dataLoss, nil},
		{scenario{name: "flush and RESETSTAT", fault: func(w *world) {
			w.victim.Do("flushall")
			w.victim.Do("config", "resetstat")
			wantNoFlushInInfo(w)
		}}, dataLoss, nil},
		{scenario{name: "renamed flush", args: []string{"--rename-command", "flushall", "wipe"}, fault: command("wipe")}, dataLoss, nil},
		{scenario{name: "flush behind INFO of another shard", spares: 1, setup: showInfoOfSpare, fault: func(w *world) {
			w.victim.Do("flushall")
			wantNoFlushInInfo(w)
		}}, dataLoss, nil},
		{scenario{name: "SWAPDB", fault: command("swapdb", 0, 1)}, dataLoss, nil},
		{scenario{name: "eviction", refusal: evictionRefusal, fault: func(w *world) {
			w.victim.enableEviction()
			time.Sleep(policyInterval)
			evictLock(w)
		}}, none, nil},
		{scenario{name: "eviction noticed, then disabled", reconnects: true, fault: func(w *world) {
			w.victim.enableEviction()
			evictLock(w)
			poll.UntilWithBackoff(w.t, "A to refuse the victim", func() bool {
				return w.bestEffort || isRefusal(w.a.TryDo(w.t.Context(), "other", func(context.Context, *redlock.Lease) error { return nil }))
			})
			w.victim.Do("config", "set", "maxmemory", 0)
		}}, byClient[causes]{causes{node.CauseDataLoss, node.CauseNewVoter}, causes{node.CauseNewMarker}}, lasting},
		{scenario{name: "keys deleted by pattern", fault: command("eval", "return redis.call('DEL', unpack(redis.call('KEYS', '*')))", 0)}, dataLoss, nil},
		{scenario{name: "lagging replica promoted", listA: lone, listB: lone, spares: 1, setup: attachStaleReplica, fault: moveEndpoint}, failover, fenced},
		{scenario{
			name: "address moves to an old, empty server", listA: lone, listB: lone, spares: 1,
			setup: func(w *world) { w.outliveQuarantine(w.servers[1], 0) }, fault: moveEndpoint,
		}, byClient[causes]{causes{node.CauseFailover}, causes{node.CauseNewMarker}}, nil},
		{scenario{name: "clock jumps 15s", skewed: true, fault: stepClock(15 * time.Second)}, clockJump, fenced},
		// A running B sees a jump if it reconnects before the correction, and an old server if after it.
		{scenario{name: "restart with a slow clock that is corrected", skewed: true, fault: func(w *world) {
			w.victim.stepClock(-time.Minute)
			restartEmpty(w)
			w.victim.stepClock(time.Minute)
			poll.UntilWithBackoff(w.t, "an uptime of a minute", func() bool { return w.victim.uptime() >= time.Minute })
		}}, byClient[causes]{causes{node.CauseRestart, node.CauseClockJump, node.CauseFailover}, causes{node.CauseNewMarker}}, nil},

		// Other faults, and clients whose settings differ.
		{scenario{name: "no fault", keepsKey: true}, none, nil},
		{scenario{name: "restart", fault: restartEmpty}, restart, slices.Concat(lasting, fenced)},
		{scenario{name: "briefly a replica", spares: 1, fault: func(w *world) {
			w.victim.Follow(w.servers[3].TestServer)
			w.victim.promote()
		}}, dataLoss, nil},
		{scenario{name: "clock jumps 60s", skewed: true, fault: stepClock(time.Minute)}, clockJump, lasting},
		// The step must expire the lock, and a longer delay could hide it.
		{scenario{
			name: "clock jumps 2s", skewed: true, ttlA: shortTTL, ttlB: shortTTL, window: 900 * time.Millisecond,
			fault: stepClock(2 * time.Second),
		}, clockJump, nil},
		{scenario{name: "restart and clock jump", skewed: true, fault: func(w *world) {
			restartEmpty(w)
			if w.running && !w.bestEffort {
				w.b.noticeRestart(w.victim)
			}
			w.victim.stepClock(time.Minute)
		}}, clockJump, nil},
		// If B writes the marker first, A replaces it, which B takes for a data loss.
		{scenario{name: "smaller MaxTTL", ttlA: largerTTL, ttlB: smallerTTL, reconnects: true, fault: func(w *world) {
			restartEmpty(w)
			if !w.bestEffort {
				w.a.noticeRestart(w.victim)
			}
		}}, byClient[causes]{causes{node.CauseRestart, node.CauseDataLoss}, causes{node.CauseRestart}}, nil},
		{scenario{name: "B lists 1", listB: []int{2}, keepsKey: true, shutOut: true, refusal: "set of 3 nodes, and this client lists 1"}, none, nil},
		{scenario{name: "B lists 5", listB: []int{0, 1, 2, 3, 4}, keepsKey: true, shutOut: true, refusal: "set of 3 nodes, and this client lists 5"}, none, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			for _, v := range append([]variant{{running: true}, {}, {bestEffort: true, running: true}, {bestEffort: true}}, tc.extra...) {
				t.Run(v.String(), func(t *testing.T) {
					if !v.lasting {
						slow(t)
					}
					t.Parallel()
					if harmless := tc.keepsKey && !tc.shutOut; v.bestEffort && !harmless {
						tc.run(t, v, 2)
						return
					}
					tc.run(t, v, 1, tc.causes.of(v)...)
				})
			}
		})
	}
}

// showInfoOfSpare puts the victim behind a proxy that answers INFO from server 3.
func showInfoOfSpare(w *world) {
	w.primary.proxy = startInfoProxy(w.t, w.victim, w.servers[3])
	check(w.t, redlock.InitUnused(w.t.Context(), append(nodesOf(w.servers[1:3]...), w.primary.node()), w.config(0)))
}

// wantNoFlushInInfo checks that the statistics that clients get for the victim show no flush.
func wantNoFlushInInfo(w *world) {
	c := redis.NewClient(&redis.Options{Addr: cmp.Or(w.primary.proxy, w.victim.Addr()), Protocol: 2, ReadTimeout: patience})
	defer c.Close()
	if stats, err := c.Info(w.t.Context(), "commandstats").Result(); err != nil || strings.Contains(stats, "flush") {
		w.t.Fatalf("got %q, %v, want statistics without a flush", stats, err)
	}
}

// attachStaleReplica makes server 1 a replica of the victim that has its marker,
// but misses all later writes.
func attachStaleReplica(w *world) {
	replica := w.servers[1]
	replica.Follow(w.victim.TestServer)
	replica.Do("config", "set", "masterauth", "wrong")
	replica.Do("client", "kill", "type", "master")
	if replica.Has(markerKey) == w.bestEffort {
		w.t.Fatal("the replica is not a copy of the victim")
	}
}

// The documentation lists these faults as undetected. If one of them no longer
// gives two holders, update the list.
func TestUndetectedFaultGivesTwoHolders(t *testing.T) {
	slow(t)
	parallel(t)
	running, fresh := variant{running: true}, variant{}
	for _, tc := range []struct {
		scenario
		variants []variant
		causes   causes // of a quarantine that ends too soon
	}{
		{scenario{name: "DEL", fault: command("del", lockKey)}, []variant{running, fresh}, nil},
		{scenario{name: "eviction enabled briefly", ttlA: lastingTTL, ttlB: lastingTTL, fault: func(w *world) {
			w.victim.enableEviction()
			evictLock(w)
			w.victim.Do("config", "set", "maxmemory", 0)
		}}, []variant{fresh}, nil},
		{scenario{name: "clock jumps ahead and back", skewed: true, fault: func(w *world) {
			w.victim.stepClock(time.Minute)
			w.victim.Do("get", lockKey) // deletes the expired key
			w.victim.stepClock(-time.Minute)
		}}, []variant{running, fresh}, nil},
		{scenario{name: "slow clock corrected", skewed: true, setup: stepClock(-time.Minute), fault: stepClock(time.Minute)}, []variant{fresh}, nil},
		{scenario{name: "database swapped out and back", setup: command("swapdb", 0, 1), fault: command("swapdb", 0, 1)}, []variant{fresh}, nil},
		{scenario{name: "smaller MaxTTL alone", ttlA: largerTTL, ttlB: smallerTTL, fault: restartEmpty}, []variant{running, fresh}, causes{node.CauseRestart, node.CauseNewMarker}},
		{scenario{name: "different members", listB: []int{1, 2, 3}, keepsKey: true, setup: func(w *world) {
			provision(w.t, w.config(0), w.servers[1:]...)
		}}, []variant{running}, nil},
		{scenario{name: "1 to 3", listA: []int{0}, listB: []int{0, 1, 2}, keepsKey: true}, []variant{running}, nil},
	} {
		for _, v := range tc.variants {
			t.Run(tc.name+"/"+v.String(), func(t *testing.T) {
				t.Parallel()
				tc.run(t, v, 2, tc.causes...)
			})
		}
	}
}

// A marker that comes back from a snapshot does not show that later locks did.
func TestRestoredSnapshotQuarantines(t *testing.T) {
	parallel(t)
	s := startServer(t, redisproc.Options{})
	provision(t, long, s)
	before := s.marker()
	s.Do("save")
	a := newClient(t, nodesOf(s), long)
	a.acquire(lockKey)
	check(t, s.Kill())
	a.abort()
	s.restart(redisproc.Keep)
	if s.Has(lockKey) || s.marker() != before {
		t.Fatal("the server did not return to the snapshot")
	}
	newClient(t, nodesOf(s), long).wantQuarantined(lockKey, node.CauseRestart)
}

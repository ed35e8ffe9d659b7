package markers

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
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

// With Strict, each fault leaves one holder. The runs without Strict show that the
// fault is real.
func TestFaultLeavesOneHolder(t *testing.T) {
	parallel(t)
	var (
		restart   = byClient[causes]{causes{node.CauseRestart}, causes{node.CauseRestart}}
		dataLoss  = byClient[causes]{causes{node.CauseDataLoss}, causes{node.CauseNewMarker}}
		clockJump = byClient[causes]{causes{node.CauseClockJump}, causes{node.CauseClockJump}}
		failover  = byClient[causes]{causes{node.CauseFailover}, causes{node.CauseFailover}}
		one, two  = byClient[int]{1, 1}, byClient[int]{2, 2}
	)
	for _, tc := range []struct {
		scenario
		holders byClient[int]    // without Strict
		causes  byClient[causes] // with Strict
		fenced  bool             // also run with Fenced
	}{
		{scenario: scenario{name: "no fault", keepsKey: true}, holders: one},
		{scenario{name: "restart", fault: restartEmpty}, one, restart, true},
		{scenario{name: "FLUSHALL", fault: command("flushall")}, two, dataLoss, true},
		{scenario{name: "FLUSHDB", fault: command("flushdb")}, two, dataLoss, false},
		{scenario{name: "SWAPDB", fault: command("swapdb", 0, 1)}, two, dataLoss, false},
		{scenario{name: "briefly a replica", spares: 1, fault: func(w *world) {
			w.victim.Follow(w.servers[3].TestServer)
			w.victim.promote()
		}}, two, dataLoss, false},
		// With Strict, A could not have used the victim.
		{scenario: scenario{name: "eviction", laxA: true, setup: enableEviction, fault: evictLock, refusal: "set maxmemory-policy to noeviction"}, holders: two},
		{scenario{name: "clock jumps 60s", skewed: true, fault: stepClock(time.Minute)}, two, clockJump, true},
		// The step must expire the lock, and a longer delay could hide it.
		{scenario{
			name: "clock jumps 2s", skewed: true, ttlA: shortTTL, ttlB: shortTTL, window: 900 * time.Millisecond,
			fault: stepClock(2 * time.Second),
		}, two, clockJump, false},
		{scenario{name: "restart and clock jump", skewed: true, fault: func(w *world) {
			restartEmpty(w)
			if w.running {
				w.b.noticeRestart(w.victim)
			}
			w.victim.stepClock(time.Minute)
		}}, byClient[int]{1, 2}, clockJump, false},
		{scenario{name: "primary endpoint", listA: []int{0}, listB: []int{0}, spares: 1, setup: attachStaleReplica, fault: func(w *world) {
			check(w.t, w.victim.Stop()) // keeps the port reserved until the endpoint has moved
			w.servers[1].promote()
			w.primary.target.Store(w.servers[1])
			check(w.t, w.victim.Kill())
			w.victim = w.servers[1]
		}}, byClient[int]{1, 2}, failover, true},
		// If B writes the marker first, A replaces it, which B takes for a data loss.
		{scenario{name: "smaller MaxTTL", ttlA: largerTTL, ttlB: smallerTTL, reconnects: true, fault: func(w *world) {
			restartEmpty(w)
			w.a.noticeRestart(w.victim)
		}}, two, byClient[causes]{causes{node.CauseRestart, node.CauseDataLoss}, causes{node.CauseRestart}}, false},
		{scenario: scenario{name: "B lists 1", listB: []int{2}, keepsKey: true, shutOut: true, refusal: "set of 3 nodes, and this client lists 1"}, holders: two},
		{scenario: scenario{name: "B lists 5", listB: []int{0, 1, 2, 3, 4}, keepsKey: true, shutOut: true, refusal: "set of 3 nodes, and this client lists 5"}, holders: two},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			variants := []variant{{strict: true, running: true}, {strict: true}, {running: true}, {}}
			if tc.fenced {
				variants = append(variants, variant{strict: true, fenced: true, running: true}, variant{strict: true, fenced: true})
			}
			if tc.fenced && tc.spares == 0 { // -short keeps the main faults
				variants = append(variants, variant{strict: true, running: true, lasting: true})
			}
			for _, v := range variants {
				t.Run(v.String(), func(t *testing.T) {
					if !v.lasting {
						slow(t)
					}
					t.Parallel()
					switch holders := tc.holders.of(v); {
					case v.strict:
						tc.run(t, v, 1, tc.causes.of(v)...)
					case holders == 1 && !tc.keepsKey || tc.ttlB == smallerTTL:
						tc.run(t, v, holders, node.CauseRestart)
					default:
						tc.run(t, v, holders)
					}
				})
			}
		})
	}
}

// attachStaleReplica makes server 1 a replica of the victim that has its marker,
// but misses all later writes.
func attachStaleReplica(w *world) {
	replica := w.servers[1]
	replica.Follow(w.victim.TestServer)
	replica.Do("config", "set", "masterauth", "wrong")
	replica.Do("client", "kill", "type", "master")
	if replica.Has(markerKey) != w.strict {
		w.t.Fatal("the replica is not a copy of the victim")
	}
}

// The documentation lists these faults as undetected. If one of them no longer
// gives two holders, update the list.
func TestUndetectedFaultGivesTwoHolders(t *testing.T) {
	slow(t)
	parallel(t)
	running, fresh := variant{strict: true, running: true}, variant{strict: true}
	for _, tc := range []struct {
		scenario
		variants []variant
		causes   causes // of a quarantine that ends too soon
	}{
		{scenario{name: "DEL", fault: command("del", lockKey)}, []variant{running, fresh}, nil},
		// Filling the memory takes dozens of commands, which can outlast scenarioTTL on a busy machine.
		{scenario{name: "eviction enabled later", ttlA: lastingTTL, ttlB: lastingTTL, prepare: enableEviction, fault: evictLock}, []variant{running}, nil},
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
	initServers(t, long, s)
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

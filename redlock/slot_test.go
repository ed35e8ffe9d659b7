package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// slotsOf returns l.AcquireSlot for a semaphore with n slots.
func slotsOf(l *Locker, n int) acquireFunc {
	return func(ctx context.Context, key string) (*Lease, error) { return l.AcquireSlot(ctx, key, n) }
}

var withAndWithoutFair = map[string]Config{"Fair": {Fair: true}, "polling": {}}

func TestSlotRejectsInvalidArguments(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		l := s.locker(Config{})
		for _, test := range []struct {
			key  string
			n    int
			want string
		}{
			{"k", 0, `semaphore "k": n is 0: must be between 1 and 64`},
			{"k", -1, "n is -1"},
			{"k", MaxSlots + 1, "n is 65"},
			{"", 1, "key is empty"},
			{strings.Repeat("k", maxKeyLen-len(":slot:9")), 11, `key has 1017 bytes including Config.KeyPrefix: the limit is 1016, because the suffix ":slot:10" is added`},
		} {
			_, waited := l.AcquireSlot(s.Context(), test.key, test.n)
			_, tried := l.TryAcquireSlot(s.Context(), test.key, test.n)
			done := l.DoSlot(s.Context(), test.key, test.n, func(context.Context, *Lease) error { return nil })
			for _, err := range []error{waited, tried, done} {
				if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.want) || s.asked() != 0 {
					s.Errorf("got %v after %d operations, want ErrInvalid with %q after none", err, s.asked(), test.want)
				}
			}
		}
	})
}

func TestSlotsAreOrdinaryLocks(t *testing.T) {
	runFairSets(t, withAndWithoutFair, func(s *fairSet, cfg Config) {
		cfg.Fenced = true
		l := s.lockerOn(s.nodes, cfg)
		var keys []string
		for i := range MaxSlots {
			acquire := []func(context.Context, string, int) (*Lease, error){l.TryAcquireSlot, l.AcquireSlot}[i/(MaxSlots-4)]
			if lease := s.must(acquire(s.Context(), "k", MaxSlots)); lease.Fence() == 0 || lease.Shared() || !strings.HasPrefix(lease.Key(), "k:slot:") {
				s.Errorf("got %v, want an exclusive, fenced lease on a slot", lease)
			}
			keys = append(keys, fmt.Sprint("k:slot:", i))
		}
		slices.Sort(keys)
		s.wantKeys(keys...)
		if slices.Contains(s.mem[0].Keys(), stored.Counter("k:gate")) {
			s.Error("gate has a fence counter")
		}
		for _, l := range []*Locker{l, s.lockerOn(s.nodes, cfg)} {
			begun := time.Now()
			_, err := l.TryAcquireSlot(s.Context(), "k", 3)
			s.wantDenial(err, `redlock: acquire "k": no free slot (3 in total)`)
			if time.Since(begun) > 3*fairRTT {
				s.Errorf("TryAcquireSlot took %v, want at most a round trip for each slot", time.Since(begun))
			}
			first, second := s.wait(slotsOf(l, 3)), s.wait(slotsOf(l, 3))
			for _, c := range []*waitingCall{second, first} {
				c.cancel()
				<-c.done
				s.wantDenial(c.err, `redlock: acquire "k": context canceled: no free slot (3 in total)`)
			}
			s.wantKeys(keys...)
		}
	})
}

func TestSlotReportsOutage(t *testing.T) {
	runFairSets(t, withAndWithoutFair, func(s *fairSet, cfg Config) {
		s.down(0, 1, 2)
		l := s.lockerOn(s.nodes, cfg)
		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()
		_, tried := l.TryAcquireSlot(ctx, "k", 3)
		_, waited := l.AcquireSlot(ctx, "k", 3)
		for _, err := range []error{tried, waited} {
			if !errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrHeld) {
				s.Errorf("got %v, want ErrNoQuorum", err)
			}
		}
	})
}

func TestSlotAdmitsLargestLimit(t *testing.T) {
	for name, limits := range map[string][]int{"same": {3}, "different": {1, 4, 2, 4}} {
		t.Run(name, func(t *testing.T) {
			runFairSets(t, withAndWithoutFair, func(s *fairSet, cfg Config) {
				var (
					mu           sync.Mutex
					wg           sync.WaitGroup
					inside, most int
					traced       slotEvents
				)
				count := func(n int) {
					mu.Lock()
					defer mu.Unlock()
					inside += n
					most = max(most, inside)
				}
				cfg.Trace = traced.trace()
				lockers := []*Locker{s.lockerOn(s.nodes, cfg), s.lockerOn(s.nodes, cfg), s.lockerOn(s.nodes, cfg)}
				for i := range 8 {
					wg.Go(func() {
						for range 3 {
							err := lockers[i%3].DoSlot(s.Context(), "k", limits[i%len(limits)], func(context.Context, *Lease) error {
								count(1)
								time.Sleep(time.Second)
								count(-1)
								return nil
							})
							if err != nil {
								s.Error(err)
							}
						}
					})
				}
				wg.Wait()
				if limit := slices.Max(limits); most > limit || most < 3 {
					s.Errorf("got %d holders at once, want 3 to %d", most, limit)
				}
				traced.want(s, 24, 0)
				s.wantKeys()
			})
		})
	}
}

// slotEvents counts Trace events about leases.
type slotEvents struct{ traceRecorder }

// want requires the given numbers of leases and failures, and no other events but renewals
// of those leases.
func (r *slotEvents) want(s *fairSet, leases, failures int) {
	s.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	var acquired, ended []string
	failed := 0
	for _, e := range r.events {
		switch e := e.(type) {
		case AcquireEvent:
			if e.Err != nil {
				failed++
			} else {
				acquired = append(acquired, e.Key+e.Token)
			}
		case ExtendEvent:
			if !slices.Contains(acquired, e.Key+e.Token) {
				s.Errorf("got %+v for a lease that no caller has", e)
			}
		case ReleaseEvent:
			ended = append(ended, e.Key+e.Token)
		case LostEvent:
			ended = append(ended, e.Key+e.Token)
		}
	}
	slices.Sort(acquired)
	slices.Sort(ended)
	if len(acquired) != leases || failed != failures || !slices.Equal(acquired, ended) {
		s.Errorf("traced %d failures, the leases %q and the ends %q; want %d failures and %d leases", failed, acquired, ended, failures, leases)
	}
}

func TestSlotServesInArrivalOrder(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		l := s.lockers(5)
		held := []*Lease{s.must(l[0].AcquireSlot(s.Context(), "k", 2)), s.must(l[0].AcquireSlot(s.Context(), "k", 2))}
		var calls []*waitingCall
		for _, l := range l[1:] {
			calls = append(calls, s.wait(slotsOf(l, 2)))
		}
		time.Sleep(2 * gateTTL)
		for i, c := range calls {
			s.wantWaiting(c)
			s.release(held[i%2])
			held[i%2] = s.wantServed(c, 5*fairRTT)
			time.Sleep(100 * time.Millisecond)
		}
		s.wantKeys("k:slot:0", "k:slot:1")
	})
}

func TestSlotReleasesSurplus(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		var traced slotEvents
		held, err := s.locker(Config{}).AcquireAll(s.Context(), []string{"k:slot:0", "k:slot:1", "k:slot:2"})
		if err != nil {
			s.Fatal(err)
		}
		waiter := s.wait(slotsOf(s.locker(Config{Trace: traced.trace()}), 3))
		time.Sleep(gateTTL)
		held.Release(s.Context())
		lease := s.wantServed(waiter, 5*fairRTT)
		// The attempt can overtake the holder's release on a minority, which then lacks the slot.
		time.Sleep(10 * fairRTT)
		var keys []string
		for _, n := range s.mem {
			keys = append(keys, lockKeysOn(n)...)
		}
		if len(keys) < 3 || !slices.Equal(slices.Compact(slices.Clone(keys)), []string{lease.Key()}) {
			s.Errorf("keys on all nodes = %q, want only %q, on a majority", keys, lease.Key())
		}
		s.release(lease)
		traced.want(s, 1, 0)
	})
}

// Close or expiry can end the slot's lease while the gate is being released.
func TestSlotThatEndsBeforeReturnIsNotTraced(t *testing.T) {
	runFairSets(t, map[string]bool{"closed": true, "expired": false}, func(s *fairSet, closes bool) {
		var traced slotEvents
		l := s.locker(Config{Trace: traced.trace(), TTL: time.Second})
		held := s.must(s.locker(Config{}).AcquireSlot(s.Context(), "k", 1))
		lacksGate := func(n *nodetest.Node) bool { return n.Holder("k:gate") == "" }
		time.AfterFunc(10*time.Millisecond, func() {
			go held.Release(s.Context())
			for !slices.ContainsFunc(s.mem, lacksGate) { // any one node may hear of it only after the call has returned
				time.Sleep(fairRTT / 8)
			}
			if closes {
				l.Close(context.Background())
			} else {
				l.clock.(interface{ Suspend(time.Duration) }).Suspend(time.Second)
			}
		})
		lease, err := l.AcquireSlot(s.Context(), "k", 1)
		if closes {
			mustCloseLocker(s, l)
			if !errors.Is(err, ErrClosed) {
				s.Errorf("got %v, want ErrClosed", err)
			}
			traced.want(s, 0, 1)
		} else {
			s.release(s.must(lease, err))
			traced.want(s, 1, 0)
		}
	})
}

func TestSlotPassesCrashedWaiter(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		held := s.must(s.locker(Config{}).AcquireSlot(s.Context(), "k", 1))
		s.wait(slotsOf(s.crashing(Config{}, 50*time.Millisecond), 1))
		waiter := s.wait(slotsOf(s.locker(Config{}), 1))
		s.release(held)
		s.wantServed(waiter, gateTTL+250*time.Millisecond)
	})
}

func TestSlotIsReentrantUpToLimit(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		l := s.locker(Config{})
		err := l.DoSlot(s.Context(), "k", 2, func(ctx context.Context, _ *Lease) error {
			return l.DoSlot(ctx, "k", 2, func(ctx context.Context, _ *Lease) error {
				for _, acquire := range []func(context.Context, string, int) (*Lease, error){l.AcquireSlot, l.TryAcquireSlot} {
					_, err := acquire(ctx, "k", 2)
					s.wantDenial(err, `redlock: acquire "k": already held by the caller (locks are not re-entrant)`)
				}
				return nil
			})
		})
		if err != nil {
			s.Error(err)
		}
	})
}

func TestTrySlotPassesSlotsThatAreHeldOnMinority(t *testing.T) {
	for free := range 3 {
		withFairSet(t, func(s *fairSet) {
			l := s.locker(Config{})
			s.down(3, 4)
			time.Sleep(time.Second)
			for _, taken := range []int{(free + 1) % 3, (free + 2) % 3} {
				s.mem[0].Put(fmt.Sprint("k:slot:", taken), string(newToken()), time.Minute)
			}
			if got, want := s.must(l.TryAcquireSlot(s.Context(), "k", 3)).Key(), fmt.Sprint("k:slot:", free); got != want {
				s.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func TestFreeSlotDoesNotWaitForGate(t *testing.T) {
	runFairSets(t, withAndWithoutFair, func(s *fairSet, cfg Config) {
		s.must(s.locker(Config{}).Acquire(s.Context(), "k:gate"))
		for range MaxSlots {
			l, begun := s.lockerOn(s.nodes, cfg), time.Now()
			s.must(l.AcquireSlot(s.Context(), "k", MaxSlots))
			if took := time.Since(begun); took > 8*fairRTT {
				s.Fatalf("AcquireSlot took %v, want at most eight round trips", took)
			}
		}
	})
}

// In one pass, a process serves the calls for which it gets slots within a few round trips.
func TestSlotPassEndsSoonAfterFirstSlot(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		const n = 4
		var held []*Lease
		for range n {
			held = append(held, s.must(s.locker(Config{}).AcquireSlot(s.Context(), "k", n)))
		}
		gate, l := s.must(s.locker(Config{}).Acquire(s.Context(), "k:gate")), s.locker(Config{})
		calls := []*waitingCall{s.wait(slotsOf(l, n)), s.wait(slotsOf(l, n)), s.wait(slotsOf(l, n))}
		other := s.wait(slotsOf(s.locker(Config{}), n))
		s.release(gate)
		time.Sleep(50 * time.Millisecond)
		for i, c := range slices.Insert(calls, 2, other) {
			s.wantWaiting(c)
			s.release(held[i])
			s.wantServed(c, 5*fairRTT)
			if i > 0 {
				time.Sleep(50 * time.Millisecond)
			}
		}
	})
}

// Without Fair, only the gate keeps a process from taking back the slot that it has just released.
func TestSlotLoopLetsOthersIn(t *testing.T) {
	runFairSets(t, withAndWithoutFair, func(s *fairSet, cfg Config) {
		w := newLoad(s)
		defer w.stop()
		w.loop(s.lockerOn(s.nodes, cfg), slotOf(1), 50*time.Millisecond, new(atomic.Int64))
		l := s.lockerOn(s.nodes, cfg)
		limit := 150 * time.Millisecond
		if !cfg.Fair {
			limit = 600 * time.Millisecond // a poll can miss a release
		}
		for range 5 {
			time.Sleep(110 * time.Millisecond)
			s.release(s.wantServed(s.wait(slotsOf(l, 1)), limit))
		}
	})
}

func TestSlotLeaseHasValuesOfItsCall(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		type key struct{}
		l := s.locker(Config{})
		forEach(make([]int, 4), func(i, _ int) error {
			return l.DoSlot(context.WithValue(s.Context(), key{}, i), "k", 2, func(_ context.Context, lease *Lease) error {
				if got := lease.Context().Value(key{}); got != i {
					s.Errorf("lease of call %d has the value %v", i, got)
				}
				return nil
			})
		})
	})
}

// The deadline passes while the call is making its first attempt on the gate.
func TestSlotTimeoutReportsHungNodes(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		l := s.locker(Config{})
		for _, n := range s.mem[:3] {
			defer n.Stop()()
		}
		ctx, cancel := context.WithTimeout(s.Context(), l.nodeTimeout*3/2)
		defer cancel()
		if _, err := l.AcquireSlot(ctx, "k", 3); !errors.Is(err, ErrNoQuorum) || !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("got %v, want ErrNoQuorum and DeadlineExceeded", err)
		}
	})
}

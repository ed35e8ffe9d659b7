package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

var (
	_ optional.Pipeliner = (*conn)(nil)
	_ optional.Nudger    = (*conn)(nil)
	_ optional.Idler     = (*conn)(nil)
)

// sends records the calls of Send on a world's only connection.
type sends struct {
	world *world
	conn  *conn
	ops   []*backend.Op   // one per call; nil for an empty batch
	ended []int           // call indexes, in order of return
	errs  []error         // results, parallel to ended
	at    []time.Duration // return times, parallel to ended
}

// connected creates a world with one client and one node from script, opens a
// connection whose reply timeout is limit, and calls do at 5ms.
func connected(t *testing.T, script string, limit time.Duration, do func(s *sends)) {
	t.Helper()
	p, err := Parse("nodes 1\nclients 1\n" + script)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(p)
		s := &sends{world: w}
		w.call(func() {
			c, err := w.clients[0].links[0].Connect(context.Background(), limit)
			if err != nil {
				t.Error(err)
				return
			}
			s.conn = c.(*conn)
		})
		if s.conn == nil {
			return
		}
		w.pass(5*time.Millisecond - w.now)
		do(s)
		for _, v := range w.judge.violations {
			t.Error(v)
		}
	})
}

// send starts a call of Send. Unless empty is set, the batch acquires a new key
// and increments a fence counter that all calls share.
func (s *sends) send(empty bool) {
	i := len(s.ops)
	var batch []*backend.Op
	var op *backend.Op
	if !empty {
		name := fmt.Sprint("k", i)
		op = &backend.Op{Kind: backend.OpAcquire, Key: name, Token: redlock.Token(name), TTL: time.Hour, Counter: "c", CounterTTL: time.Hour}
		batch = append(batch, op)
	}
	s.ops = append(s.ops, op)
	go func() {
		err := s.conn.Send(context.Background(), batch)
		s.world.mu.Lock()
		defer s.world.mu.Unlock()
		s.ended, s.errs, s.at = append(s.ended, i), append(s.errs, err), append(s.at, s.world.now)
	}()
	s.world.settle()
}

// wait runs the simulation until all calls have returned. It calls look before
// each event.
func (s *sends) wait(look func()) {
	s.world.drive(func() bool {
		look()
		return len(s.ended) == len(s.ops)
	})
}

// overtaken reports whether a request satisfies come while an earlier one does
// not.
func overtaken(all []*request, come func(r *request) bool) bool {
	i := slices.IndexFunc(all, func(r *request) bool { return !come(r) })
	return i >= 0 && slices.ContainsFunc(all[i:], come)
}

// Concurrent calls execute once each and return in send order, even if the
// network reorders their messages.
func TestConnKeepsOrderOfConcurrentCalls(t *testing.T) {
	const first = 5500 * time.Microsecond // only some requests have arrived by then
	for name, fault := range map[string]string{
		"no fault":                "",
		"the link is cut":         "cut c1 n1",
		"requests are blocked":    "deafen c1 n1",
		"replies are blocked":     "mute c1 n1",
		"the node is stopped":     "stop n1",
		"the client is paused":    "pause c1",
		"the client is suspended": "suspend c1",
	} {
		t.Run(name, func(t *testing.T) {
			requests, answers := 0, 0
			for seed := range 100 {
				script := fmt.Sprintf("seed %d\n", seed)
				if fault != "" {
					script += fmt.Sprintf("at %v for 30ms %s\n", first, fault)
				}
				connected(t, script, time.Second, func(s *sends) {
					s.send(false)
					s.send(false)
					s.world.pass(300 * time.Microsecond)
					s.send(true)
					s.send(false)
					late, early := false, false
					s.wait(func() {
						late = late || overtaken(s.conn.transit, func(r *request) bool { return r.here })
						early = early || overtaken(s.conn.inFlight, func(r *request) bool { return r.answered })
					})
					if late {
						requests++
					}
					if early {
						answers++
					}
					if !slices.Equal(s.ended, []int{0, 1, 2, 3}) {
						t.Errorf("seed %d: calls returned in order %v, want send order", seed, s.ended)
					}
					if err := errors.Join(s.errs...); err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
					var fences []string
					for _, op := range s.ops {
						if op != nil {
							fences = append(fences, fmt.Sprint(op.Reply.Vote, " ", op.Reply.Fence))
						}
					}
					if got := strings.Join(fences, ", "); got != "granted 1, granted 2, granted 3" {
						t.Errorf("seed %d: got replies %s, want grants 1, 2, 3", seed, got)
					}
					if n := s.world.ops[backend.OpAcquire]; n != 3 {
						t.Errorf("seed %d: node executed %d acquires, want 3", seed, n)
					}
				})
			}
			if requests == 0 || answers == 0 {
				t.Errorf("requests were reordered in %d runs and replies in %d, want at least one each", requests, answers)
			}
		})
	}
}

// A connection failure fails all current and later calls. The node still
// executes the requests that reach it, in send order.
func TestConnFailureFailsAllCalls(t *testing.T) {
	none := func(*sends) {}
	for name, test := range map[string]struct {
		script  string
		do      func(s *sends)
		first   error
		at      time.Duration // when the first call returns
		after   error         // error of the later calls
		votes   string
		carried int
	}{
		"timeout": {
			"at 4ms for 1s cut c1 n1", none,
			errTimeout, 105 * time.Millisecond, errTimeout, "[pending pending pending]", 3,
		},
		"replies are blocked": {
			"at 4ms for 1s mute c1 n1", none,
			errTimeout, 105 * time.Millisecond, errTimeout, "[pending pending pending]", 3,
		},
		"reset": {
			"at 4ms for 1s stop n1\nat 40ms for 1ms restart n1", none,
			errReset, 0, errReset, "[pending pending pending]", 0,
		},
		"closed by the client": {
			"at 4ms for 1s stop n1", func(s *sends) { s.conn.Close() },
			errHungUp, 14 * time.Millisecond, errHungUp, "[pending pending pending]", 3,
		},
		"READONLY reply to the first call": {
			"at 4ms for 1s readonly n1", none,
			errReset, 0, errReset, "[unknown pending pending]", 3,
		},
	} {
		t.Run(name, func(t *testing.T) {
			connected(t, test.script, 100*time.Millisecond, func(s *sends) {
				w := s.world
				s.send(false)
				w.pass(time.Microsecond)
				s.send(false)
				s.send(false)
				w.pass(9*time.Millisecond - time.Microsecond)
				test.do(s)
				s.wait(func() {})
				s.send(true) // after the failure
				s.send(true)
				s.wait(func() {})
				if !slices.Equal(s.ended, []int{0, 1, 2, 3, 4}) {
					t.Errorf("calls returned in order %v, want send order", s.ended)
				}
				for i, err := range s.errs {
					want := test.after
					if i == 0 {
						want = test.first
					}
					if err != want {
						t.Errorf("call %d returns %v, want %v", i, err, want)
					}
				}
				if test.at != 0 && s.at[0] != test.at {
					t.Errorf("first call returned after %v, want %v", s.at[0], test.at)
				}
				if d := s.at[2] - s.at[0]; d < 0 || d > time.Microsecond {
					t.Errorf("third call returned %v after the first, want within 1µs", d)
				}
				var votes []quorum.Vote
				for _, op := range s.ops[:3] {
					votes = append(votes, op.Reply.Vote)
				}
				if got := fmt.Sprint(votes); got != test.votes {
					t.Errorf("the votes are %s, want %s", got, test.votes)
				}
				w.pass(2 * time.Second) // let delayed requests arrive
				if n := w.ops[backend.OpAcquire]; n != test.carried {
					t.Errorf("node executed %d acquires, want %d", n, test.carried)
				}
			})
		})
	}
}

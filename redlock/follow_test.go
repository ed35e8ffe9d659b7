package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

// With another node down, two round trips would exceed NodeTimeout.
func TestNodeThatBecomesSlowTakesOneRoundTrip(t *testing.T) {
	const slow = 400 * time.Millisecond
	for _, usual := range []time.Duration{200 * time.Microsecond, 2 * time.Millisecond} {
		for _, strict := range []bool{false, true} {
			t.Run(fmt.Sprintf("usually %v, strict %t", usual, strict), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					mem, nodes := memNodes(3)
					setLag(mem, usual)
					l := newLocker(t, nodes, Config{Strict: strict})
					time.Sleep(time.Minute) // wait out the quarantine of a new marker
					takeDown(mem[:1], errors.New("connection refused"))
					setLag(mem[2:], slow)
					cycle(t, l, "first")
					checkOneRoundTrip(t, l, slow, 5*time.Millisecond)
				})
			})
		}
	}
}

// A call that follows makes TCP repeat a lost packet. But it cannot be withdrawn.
func TestFewCallsFollowUnexpectedlyLateFlight(t *testing.T) {
	for custom, want := range map[bool][]int{false: {1, 2, 3, 4, 4, 4}, true: {1, 1, 1, 1, 1, 1}} {
		bubble.Test(t, func(t *testing.T) {
			mem, nodes := memNodes(3)
			if custom {
				nodes[2] = noIdleNode{nodes[2]} // hides all optional methods
			}
			l := newLocker(t, nodes, Config{})
			synctest.Wait()
			resume := mem[2].Stop()
			acquire(t, l, "late")
			time.Sleep(time.Millisecond)
			leases := acquireMany(t, l, 100)
			var got []int
			for range want {
				got = append(got, mem[2].Asked())
				time.Sleep(5 * time.Millisecond)
			}
			time.Sleep(2 * time.Second)
			if !slices.Equal(got, want) || mem[2].Asked() != slices.Max(want) {
				t.Errorf("custom %t: every 5 ms, the node had %v operations and finally %d, want %v", custom, got, mem[2].Asked(), want)
			}
			for _, lease := range leases {
				lease.Release(t.Context())
			}
			resume()
			time.Sleep(time.Second)
			if keys := mem[2].Keys(); !slices.Equal(keys, []string{"late"}) {
				t.Errorf("custom %t: the node has the keys %q", custom, keys)
			}
		})
	}
}

func TestNoCallFollowsAfterNodeTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		defer mem[2].Stop()()
		acquire(t, l, "late")
		time.Sleep(l.nodeTimeout + time.Millisecond)
		acquire(t, l, "queued")
		time.Sleep(l.nodeTimeout / 2)
		if got := mem[2].Asked(); got != 1 {
			t.Errorf("the hung node got %d operations, want 1", got)
		}
	})
}

func TestCallsThatFollowDoNotDelayOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const lag = 12 * time.Millisecond
		mem, nodes := memNodes(1)
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		setLag(mem, lag)
		if took := lockAtRandom(t, l, 20, 100*time.Microsecond); took[len(took)-1] > 2*lag {
			t.Errorf("an acquire took %v, want at most two round trips", took[len(took)-1])
		}
	})
}

// A pipelinedNode seems nearby, and passes its flights to send.
type pipelinedNode struct {
	grantingNode
	send func(flight []*Op) error
}

type pipelinedConn struct {
	grantingConn
	send func(flight []*Op) error
}

func (n pipelinedNode) Connect(context.Context, time.Duration) (Conn, error) {
	return pipelinedConn{"pipelined", n.send}, nil
}

func (pipelinedConn) Pipelines() bool { return true }

func (c pipelinedConn) Send(ctx context.Context, flight []*Op) error {
	c.grantingConn.Send(ctx, flight)
	return c.send(flight)
}

func TestFlightsToSlowNodeHaveBoundedRate(t *testing.T) {
	for latency, gap := range map[time.Duration]time.Duration{
		10 * time.Millisecond:  10 * time.Millisecond, // further flights would save too little
		40 * time.Millisecond:  5 * time.Millisecond,
		160 * time.Millisecond: 10 * time.Millisecond,
	} {
		bubble.Test(t, func(t *testing.T) {
			var load distantNode
			l := newLocker(t, []Node{pipelinedNode{"slow", func(flight []*Op) error {
				load.add(1, len(flight))
				defer load.add(-1, -len(flight))
				time.Sleep(latency)
				return nil
			}}}, Config{})
			cycle(t, l, "first")
			lockAtRandom(t, l, 2000, 500*time.Microsecond)
			if got, want := load.add(0, 0).flights, int(latency/gap); got < want || got > want+1 {
				t.Errorf("%v per flight: got a peak of %d flights, want about %d", latency, got, want)
			}
		})
	}
}

// A slowReceiver delays the goroutine that delivers its reply.
type slowReceiver time.Duration

func (d slowReceiver) Deliver(int, *Reply, clock.Instant) { time.Sleep(time.Duration(d)) }

// A flight can fail while its connection still works, as when a marker's probe fails.
func TestReleaseDoesNotOvertakeAcquireThatAwaitsResend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards ran
		var ran []OpKind  // on the key "k"
		l := runLane(t, pipelinedNode{"n", func(flight []*Op) (err error) {
			mu.Lock()
			for _, op := range flight {
				if op.Key != "k" {
					continue
				}
				ran = append(ran, op.Kind)
				if len(ran) == 1 {
					err = errors.New("revoked")
					op.Reply = Reply{Vote: quorum.Unknown, Err: err}
				}
			}
			mu.Unlock()
			time.Sleep(100 * time.Millisecond)
			return err
		}}, clock.NewSkewed(1), time.Second)
		submit := func(op Op, g *lane.Grant, r lane.Receiver) {
			if err := l.Submit(&lane.Call{Op: &op, Grant: g, Receiver: r}, l.Clock.Now()); err != nil {
				t.Fatal(err)
			}
		}
		submit(inspectOp("shows that the node is slow"), nil, nil)
		time.Sleep(150 * time.Millisecond)
		submit(inspectOp("is late"), nil, nil)
		time.Sleep(time.Millisecond)
		var g lane.Grant
		submit(acquireOp("k", "t", time.Minute), &g, nil)
		submit(inspectOp("keeps the connection open"), nil, slowReceiver(50*time.Millisecond))
		time.Sleep(20 * time.Millisecond)
		submit(releaseOp("k", "t"), &g, nil)
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if want := []OpKind{OpAcquire, OpAcquire, OpRelease}; !slices.Equal(ran, want) {
			t.Errorf("the node ran %v, want %v", ran, want)
		}
	})
}

package main

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// A scene is a supervised command that ignores all signals but SIGKILL. It implements
// processGroup.
type scene struct {
	nodes   redlocktest.Nodes
	clock   *clock.Skewed
	signals chan os.Signal
	exited  chan child.Status
	start   time.Time
	busy    time.Duration // how long the rest of the group runs
	log     []string
}

func (s *scene) record(event any) {
	s.log = append(s.log, fmt.Sprint(event, " at ", time.Since(s.start).Round(100*time.Millisecond)))
}

func (s *scene) Signal(sig os.Signal)        { s.record(sig) }
func (s *scene) Exited() <-chan child.Status { return s.exited }
func (s *scene) Empty() bool                 { return time.Since(s.start) >= s.busy }

func (s *scene) Kill() {
	s.record("killed")
	s.exited <- child.Interrupted(syscall.SIGKILL)
}

func (s *scene) setMajority(state func(*redlocktest.Node)) {
	state(s.nodes[0])
	state(s.nodes[1])
}

func TestSupervise(t *testing.T) {
	const ttl, forever = 10 * time.Second, time.Hour // validity is 9.9 s
	down, up := (*redlocktest.Node).Down, (*redlocktest.Node).Up
	for _, test := range []struct {
		name       string
		busy       time.Duration
		act        func(s *scene)
		want       []string
		terminated bool
	}{
		{"long run", 0, func(s *scene) {
			time.Sleep(time.Minute)
			s.exited <- child.Status{}
		}, []string{"returned at 1m0s"}, false},
		{"short outage", 0, func(s *scene) {
			s.setMajority(down)
			time.Sleep(5 * time.Second)
			s.setMajority(up)
			time.Sleep(15 * time.Second)
			s.exited <- child.Status{}
		}, []string{"returned at 20s"}, false},
		{"outage", 0, func(s *scene) {
			s.setMajority(down)
		}, []string{"terminated at 6.6s", "killed at 8.9s", "returned at 8.9s"}, true},
		{"outage that ends too late", 0, func(s *scene) {
			s.setMajority(down)
			time.Sleep(7 * time.Second)
			s.setMajority(up)
		}, []string{"terminated at 6.6s", "killed at 8.9s", "returned at 8.9s"}, true},
		{"outage with a lingering child", forever, func(s *scene) {
			s.setMajority(down)
			time.Sleep(7 * time.Second)
			s.exited <- child.Status{}
		}, []string{"terminated at 6.6s", "killed at 8.9s", "returned at 8.9s"}, true},
		{"lock freed", 0, func(s *scene) {
			s.nodes.Lose("k")
		}, []string{"killed at 3.3s", "returned at 3.3s"}, true},
		{"system suspend", 0, func(s *scene) {
			time.Sleep(990 * time.Millisecond)
			s.setMajority(down)
			s.clock.Suspend(8500 * time.Millisecond)
		}, []string{"killed at 1s", "returned at 1s"}, true},
		{"short suspend", 0, func(s *scene) {
			s.setMajority(func(n *redlocktest.Node) { n.Slow(200 * time.Millisecond) })
			s.clock.Suspend(6000 * time.Millisecond)
			time.Sleep(20 * time.Second)
			s.exited <- child.Status{}
		}, []string{"returned at 20s"}, false},
		{"suspend into the notice", 0, func(s *scene) {
			time.Sleep(990 * time.Millisecond)
			s.clock.Suspend(7 * time.Second)
		}, []string{"terminated at 1s", "killed at 1.9s", "returned at 1.9s"}, true},
		{"background process after success", forever, func(s *scene) {
			s.exited <- child.Status{}
		}, []string{"returned at 0s"}, false},
		{"worker outlasts failed command", 3 * time.Second, func(s *scene) {
			s.exited <- child.Status{Code: 1}
		}, []string{"returned at 3s"}, false},
		{"one signal reaches the command first", 3 * time.Second, func(s *scene) {
			s.exited <- child.Interrupted(syscall.SIGINT)
			synctest.Wait()
			s.signals <- syscall.SIGINT
		}, []string{"interrupt at 0s", "returned at 3s"}, false},
		{"slow shutdown", 0, func(s *scene) {
			s.signals <- syscall.SIGINT
			time.Sleep(time.Minute)
			s.exited <- child.Status{}
		}, []string{"interrupt at 0s", "returned at 1m0s"}, false},
		{"child outlasts interrupted shell", 3 * time.Second, func(s *scene) {
			s.exited <- child.Interrupted(syscall.SIGINT)
		}, []string{"returned at 3s"}, false},
		{"child ignores interrupt", forever, func(s *scene) {
			s.signals <- syscall.SIGINT
			time.Sleep(time.Second)
			s.exited <- child.Status{}
		}, []string{"interrupt at 0s", "killed at 11s", "returned at 11s"}, false},
		{"second interrupt", forever, func(s *scene) {
			s.exited <- child.Interrupted(syscall.SIGINT)
			time.Sleep(time.Second)
			s.signals <- syscall.SIGINT
		}, []string{"killed at 1s", "returned at 1s"}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := &scene{
					nodes: redlocktest.NewNodes(3), clock: clock.NewSkewed(1), start: time.Now(), busy: test.busy,
					signals: make(chan os.Signal, 1), exited: make(chan child.Status, 1),
				}
				lease, err := s.nodes.Locker(t, redlock.Config{TTL: ttl, Notice: termMargin(ttl), Clock: s.clock}).TryAcquire(t.Context(), "k")
				if err != nil {
					t.Fatal(err)
				}
				lease.KeepAlive()
				limit := newTimeLimit(lease, ttl, s.clock)
				go test.act(s)
				_, terminated := supervise(s, limit, s.signals, func() {})
				s.record("returned")
				if !slices.Equal(s.log, test.want) || terminated != test.terminated {
					t.Errorf("got %q, terminated = %v; want %q, %v", s.log, terminated, test.want, test.terminated)
				}
			})
		})
	}
}

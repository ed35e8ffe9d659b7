package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestSlotErrorNamesPauseForOtherProcesses(t *testing.T) {
	const short, pause = 100 * time.Millisecond, "leaving the slot to other processes (wait longer, or set Config.Fair)"
	for name, test := range map[string]struct {
		wait  time.Duration
		fair  bool
		held  int // further slots, which the process keeps
		fault func(*redlocktest.Node)
		want  string // in the error; empty for a success
	}{
		"short wait":      {wait: short, want: pause},
		"other slot held": {wait: short, held: 1, want: pause},
		"longer wait":     {wait: 3 * short},
		"Fair":            {wait: short, fair: true},
		"nodes down":      {wait: short, fault: (*redlocktest.Node).Down, want: "no quorum"},
		"nodes hang":      {wait: short / 10, fault: func(n *redlocktest.Node) { n.Slow(time.Second) }, want: "timeout"},
		"down in pause":   {wait: short, fault: func(n *redlocktest.Node) { time.AfterFunc(short/2, n.Down) }, want: "no quorum"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				l := nodes.Locker(t, redlock.Config{TTL: 20 * time.Second, Fair: test.fair}).WithMaxWait(test.wait)
				for range test.held {
					if _, err := l.AcquireSlot(t.Context(), "k", 1+test.held); err != nil {
						t.Fatal(err)
					}
				}
				work := func(context.Context, *redlock.Lease) error {
					time.Sleep(10 * time.Second)
					return nil
				}
				if err := l.DoSlot(t.Context(), "k", 1+test.held, work); err != nil {
					t.Fatal(err)
				}
				if test.fault != nil {
					for _, n := range nodes {
						test.fault(n)
						defer n.Up()
					}
				}
				err := l.DoSlot(t.Context(), "k", 1+test.held, work)
				if test.want == "" && err == nil {
					return
				}
				if test.want == "" || !errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrHeld) || redlock.Ran(err) {
					t.Fatalf("unexpected result: %v", err)
				}
				blamesNodes := strings.Contains(err.Error(), "of 3 nodes")
				if !strings.Contains(err.Error(), test.want) || blamesNodes != (test.fault != nil) {
					t.Errorf("got %q, want %q", err, test.want)
				}
			})
		})
	}
}

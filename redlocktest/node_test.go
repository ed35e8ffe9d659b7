package redlocktest_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// wantVoters requires that locker can acquire a lock at once, and that the given
// number of nodes vote.
func wantVoters(t *testing.T, locker *redlock.Locker, voters int) {
	t.Helper()
	lease, err := locker.TryAcquire(t.Context(), fmt.Sprintf("%p", locker))
	if err != nil {
		t.Fatal(err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	if report, err := locker.Audit(t.Context()); err != nil || report.Voters != voters {
		t.Errorf("Audit = %+v, %v; want %d voters", report, err, voters)
	}
}

func TestNewNodesVoteImmediately(t *testing.T) {
	patient := redlock.Config{NodeTimeout: 2 * time.Second}
	for name, test := range map[string]func(*testing.T){
		"several configurations": func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			wantVoters(t, nodes.Locker(t, redlock.Config{Strict: true, NodeTimeout: patient.NodeTimeout}), 3)
			for _, prefix := range []string{"", "app:", "{locks}:"} {
				for _, maxTTL := range []time.Duration{10 * time.Second, 365 * 24 * time.Hour, 0} {
					cfg := patient
					cfg.KeyPrefix, cfg.MaxTTL, cfg.Fenced = prefix, maxTTL, maxTTL == 0
					wantVoters(t, nodes.Locker(t, cfg), 3)
				}
			}
		},
		"subsets": func(t *testing.T) {
			nodes := redlocktest.NewNodes(5)
			for _, subset := range []redlocktest.Nodes{nodes[:3], nodes[1:4], nodes[:4], nodes[4:]} {
				wantVoters(t, subset.Locker(t, patient), len(subset))
			}
		},
		"a node is down": func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			nodes[0].Down()
			wantVoters(t, nodes.Locker(t, patient), 2)
			nodes[0].Up()
			wantVoters(t, nodes.Locker(t, patient), 3)
		},
		"another node has lost its data": func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			nodes[0].Wipe()
			wantVoters(t, nodes.Locker(t, patient), 2)
		},
	} {
		t.Run(name, test)
		t.Run(name+" in a bubble", func(t *testing.T) { bubble.Test(t, test) })
	}
}

func TestNodeVotesAfterUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		nodes[0].Down()
		locker := nodes.Locker(t, redlock.Config{})
		time.Sleep(time.Hour)
		nodes.Locker(t, redlock.Config{}) // must not reset the age of the markers
		nodes[0].Up()
		time.Sleep(time.Second)
		wantVoters(t, locker, 3)
	})
}

func TestNodeRefusesIncompatibleSubset(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, cfg := redlocktest.NewNodes(3), redlock.Config{}
		wantVoters(t, nodes.Locker(t, cfg), 3)
		if _, err := nodes[:1].Locker(t, cfg).TryAcquire(t.Context(), "k"); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("TryAcquire on one of three nodes: got %v, want ErrNoQuorum", err)
		}
	})
}

// In each case, one Locker holds a lock when two of three nodes lose it. A second
// Locker, created before or after the fault, then tries to acquire it.
func TestFaultsAdmitSecondHolderOnlyWithBestEffort(t *testing.T) {
	const twoHolders redlock.QuarantineCause = ""
	step := func(n *redlocktest.Node) { n.StepClock(6 * time.Second); n.StepClock(6 * time.Second) }
	wipe, flush, failover := (*redlocktest.Node).Wipe, (*redlocktest.Node).Flush, (*redlocktest.Node).Failover
	for _, test := range []struct {
		name          string
		fault         func(*redlocktest.Node)
		cfg           redlock.Config
		before, after redlock.QuarantineCause
	}{
		{"Wipe", wipe, redlock.Config{}, node.CauseRestart, node.CauseRestart},
		{"Wipe of durable nodes", wipe, redlock.Config{DurableNodes: true}, node.CauseRestart, node.CauseRestart},
		{"Flush", flush, redlock.Config{}, node.CauseDataLoss, node.CauseNewMarker},
		{"Failover", failover, redlock.Config{}, node.CauseFailover, node.CauseFailover},
		{"StepClock", step, redlock.Config{}, node.CauseClockJump, node.CauseClockJump},
		{"Wipe with BestEffort", wipe, redlock.Config{BestEffort: true}, twoHolders, twoHolders},
		{"Flush with BestEffort", flush, redlock.Config{BestEffort: true}, twoHolders, twoHolders},
		{"Failover with BestEffort", failover, redlock.Config{BestEffort: true}, twoHolders, twoHolders},
		{"StepClock with BestEffort", step, redlock.Config{BestEffort: true}, twoHolders, twoHolders},
	} {
		for created, want := range map[string]redlock.QuarantineCause{"before": test.before, "after": test.after} {
			t.Run(test.name+", created "+created, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					nodes := redlocktest.NewNodes(3)
					holder := nodes.Locker(t, test.cfg)
					first, err := holder.TryAcquire(t.Context(), "k")
					if err != nil {
						t.Fatal(err)
					}
					var second *redlock.Locker
					if created == "before" {
						second = nodes.Locker(t, test.cfg)
					}
					synctest.Wait()
					if created == "after" {
						// Leave the discovery of the fault to the second Locker.
						if _, err := first.HandOver(); err != nil {
							t.Fatal(err)
						}
						holder.Close(t.Context())
					}
					test.fault(nodes[0])
					test.fault(nodes[1])
					if created == "after" {
						second = nodes.Locker(t, test.cfg)
					}
					time.Sleep(200 * time.Millisecond) // lets closed connections reopen

					_, err = second.TryAcquire(t.Context(), "k")
					if want == twoHolders {
						if err != nil {
							t.Errorf("TryAcquire: got %v, want a second lease", err)
						}
						return
					}
					if err == nil {
						t.Fatal("the lock has two holders")
					}
					time.Sleep(time.Second)
					report, err := second.Audit(t.Context())
					if err != nil || report.Voters != 1 || report.Nodes[0].QuarantineCause != want {
						t.Errorf("Audit = %+v, %v; want 1 voter and the cause %s", report, err, want)
					}
					time.Sleep(32 * time.Second)
					wantVoters(t, second, 3)
				})
			})
		}
	}
}

// A loss must not be hidden even if no Locker has used the key prefix yet.
func TestFirstLockerSeesEarlierLoss(t *testing.T) {
	for name, fault := range map[string]func(*redlocktest.Node){
		"Wipe": (*redlocktest.Node).Wipe, "Flush": (*redlocktest.Node).Flush, "Failover": (*redlocktest.Node).Failover,
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(1)
				fault(nodes[0])
				locker := nodes.Locker(t, redlock.Config{DurableNodes: true})
				if _, err := locker.TryAcquire(t.Context(), "k"); !errors.Is(err, redlock.ErrNoQuorum) {
					t.Errorf("TryAcquire: got %v, want ErrNoQuorum", err)
				}
			})
		})
	}
}

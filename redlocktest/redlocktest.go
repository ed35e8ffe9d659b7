// Package redlocktest provides a real [redlock.Locker] backed by in-memory
// nodes, for testing code that uses locks. It needs no server or port, and new
// nodes are not quarantined. It also works inside a [testing/synctest] bubble,
// where waiting takes no real time.
//
//	locker := redlocktest.New(t)
//
// To simulate multiple processes or node failures, create the nodes first:
//
//	nodes := redlocktest.NewNodes(3)
//	mine, theirs := nodes.Locker(t, redlock.Config{}), nodes.Locker(t, redlock.Config{})
//	nodes[0].Down()
//
// A node that loses its keys, or whose clock jumps ahead, is quarantined like a real
// one. With [redlock.Config.BestEffort] it is not, so the lock can get a second holder.
//
// The nodes also support package jobs, semaphores, and [redlock.Config.Fair], which
// shared locks need:
//
//	locker := redlocktest.NewNodes(3).Locker(t, redlock.Config{Fair: true})
package redlocktest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// New returns a Locker with the default configuration and three new in-memory
// nodes. The Locker is closed when the test ends.
func New(t testing.TB) *redlock.Locker {
	t.Helper()
	return NewNodes(3).Locker(t, redlock.Config{})
}

// Nodes is a set of in-memory nodes. Lockers created from the same Nodes
// compete for the same locks.
type Nodes []*Node

// NewNodes returns n empty nodes that count toward the quorum immediately. If
// the test uses [testing/synctest], call NewNodes inside the bubble.
func NewNodes(n int) Nodes {
	var nodes Nodes
	for i := range max(0, n) {
		mem := nodetest.New(fmt.Sprint("node", i+1))
		mem.KeepNoLog()
		nodes = append(nodes, &Node{mem: mem})
	}
	return nodes
}

// Locker returns a new Locker that uses the nodes. Create one for each
// simulated process. It calls t.Fatal if cfg or the number of nodes is invalid.
// When the test ends, all nodes are brought back up and the Locker is closed.
//
// If cfg.Clock is nil, the Locker follows package time, including the fake
// clock of a [testing/synctest] bubble. Otherwise the clock may have any date and
// rate. It then times the Locker's leases and quarantines, while keys still expire by
// package time. Only with cfg.Strict is a node quarantined for being ahead of that clock.
//
// A node that has never lost its data votes immediately, as after [redlock.InitUnused].
// Like a real one, it refuses a Locker whose number of nodes is incompatible with that
// of an earlier Locker with the same key prefix.
func (n Nodes) Locker(t testing.TB, cfg redlock.Config) *redlock.Locker {
	t.Helper()
	var followed clock.Clock // the clock that the nodes seem to follow, if not their own
	if cfg.Clock == nil {
		c := clock.NewSkewed(1)
		c.Step(time.Since(c.Now().Wall())) // match the wall clock that the rest of the test sees
		cfg.Clock = c
	} else if !cfg.Strict {
		followed = cfg.Clock
	}
	var nodes []redlock.Node
	for _, node := range n {
		if !cfg.BestEffort {
			node.mem.Provision(cfg.KeyPrefix+stored.Marker, len(n))
		}
		nodes = append(nodes, node.mem.WayFor(followed))
	}
	locker, err := redlock.New(nodes, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, node := range n {
			node.Up() // otherwise Close would wait to release keys on this node
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		locker.Close(ctx)
	})
	return locker
}

// Lose simulates the loss of a lock by deleting key from all nodes. The key
// must include any [redlock.Config.KeyPrefix]. Other clients can acquire the
// lock immediately. The holder detects the loss when it next extends or
// releases the lease. [redlock.Lease.KeepAlive] renews every third of the TTL.
//
// All shared leases on key are lost together. For a semaphore, pass the key of one
// slot, as [redlock.Lease.Key] returns it. Waiters keep their order, but are not
// notified, so the first one acquires the lock at its next attempt.
//
// To let a job of package jobs run again early, pass its key followed by ":hold". That
// deletes the job's records too.
func (n Nodes) Lose(key string) {
	for _, node := range n {
		node.mem.Delete(key)
		if job, ok := strings.CutSuffix(key, stored.JobHold); ok {
			node.mem.Delete(job + stored.JobStart)
			node.mem.Delete(job + stored.JobSuccess)
		}
	}
}

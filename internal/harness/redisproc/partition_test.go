package redisproc

import (
	"context"
	"errors"
	"testing"
)

func TestIsolatedMasterIsReplacedAndRejoins(t *testing.T) {
	t.Parallel()
	const key = "k"
	// check expects replace to return the master that takes the place of old.
	check := func(ctx context.Context, t *testing.T, g *group, old *Server, replace func() (*Server, error)) {
		must(t, g.Isolate(ctx, old))
		if err := g.Isolate(ctx, old); err == nil {
			t.Error("a second Isolate succeeded")
		}
		// A cluster member may already have noticed the partition.
		if _, err := old.do(ctx, "SET", key, "v"); err != nil && !errors.As(err, new(replyError)) {
			t.Fatal(err)
		}
		master, err := replace()
		must(t, err)
		if got := mustDo(ctx, t, master, "GET", key).text; got != "" {
			t.Error("a write crossed the partition")
		}
		if role := mustDo(ctx, t, old, "INFO", "replication").info("role"); role != "master" {
			t.Errorf("the isolated master has role %q", role)
		}
		g.Heal()
		must(t, waitSynced(ctx, master, []*Server{old}))
	}
	t.Run("sentinel", func(t *testing.T) {
		ctx := groupContext(t)
		g, err := StartSentinelGroup(ctx, SentinelOptions{Partitionable: true})
		must(t, err)
		defer g.Close()
		old := g.Members()[0]
		check(ctx, t, &g.group, old, func() (*Server, error) { return g.WaitNewMaster(ctx, old) })
	})
	t.Run("cluster", func(t *testing.T) {
		ctx := groupContext(t)
		c, err := StartCluster(ctx, ClusterOptions{Partitionable: true})
		must(t, err)
		defer c.Close()
		old, err := c.Master(ctx, key)
		must(t, err)
		check(ctx, t, &c.group, old, func() (*Server, error) { return c.WaitNewMaster(ctx, key, old) })
	})
}

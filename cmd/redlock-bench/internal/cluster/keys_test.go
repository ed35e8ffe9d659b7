package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestKeysSeparatesLocksFromAuxiliaryKeys(t *testing.T) {
	c, err := Start(t.Context(), cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	d, err := NewClient(c.URLs[0], redisaddr.Certificates{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, prefix := range []string{"plain:", "{tagged}:"} {
		tests := []struct {
			key, value string
			ttl        time.Duration
			isLock     bool
		}{
			{prefix + "held", "token", time.Hour, true},
			{prefix + "held:queued", "token", time.Hour, true},
			{prefix + "next", string(node.Reserved), time.Hour, false},
			{prefix + "stuck", string(node.Reserved), 0, true},
			{node.QueueKey(prefix + "held"), "waiters", time.Hour, false},
			{node.QueueKey(prefix + "stuck"), "waiters", 0, true},
			{prefix + stored.Flag, "1", time.Hour, false},
			{prefix + "held:fence", "1", time.Hour, false},
		}
		for _, test := range tests {
			if err := d.Set(t.Context(), test.key, test.value, test.ttl).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.LPush(t.Context(), prefix+"list", "x").Err(); err != nil {
			t.Fatal(err)
		}
		locks, auxiliary, err := Keys(t.Context(), d, prefix)
		if err != nil || !slices.Contains(locks, prefix+"list") {
			t.Errorf("got locks %q and error %v, want the unreadable key among them", locks, err)
		}
		for _, test := range tests {
			if slices.Contains(locks, test.key) != test.isLock || slices.Contains(auxiliary, test.key) == test.isLock {
				t.Errorf("%s: got locks %q and auxiliary keys %q, want lock = %t", test.key, locks, auxiliary, test.isLock)
			}
		}
	}
}

func TestDeletionOnReplicaFailsOnlyIfKeyIsLeft(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	redisproc.SetKey(t, clients[0], "left:"+stored.Marker, "1", 0)
	redisproc.SetKey(t, clients[0], stored.Counter("left:k"), "1", 0)
	if err := clients[0].Do(t.Context(), "replicaof", "127.0.0.1", clients[0].ConfigGet(t.Context(), "port").Val()["port"]).Err(); err != nil {
		t.Fatal(err)
	}
	c := &Cluster{URLs: urls}
	for prefix, want := range map[string]int{"left:": 1, "none:": 0} {
		_, locks := c.DeleteLocks(t.Context(), make([]NodeState, len(urls)), prefix, []string{"k"})
		if markers := c.DeleteMarkers(t.Context(), redlock.Config{KeyPrefix: prefix}, nil); len(locks) != want || len(markers) != want {
			t.Errorf("%s got %v and %v, want %d errors each", prefix, locks, markers, want)
		}
	}
}

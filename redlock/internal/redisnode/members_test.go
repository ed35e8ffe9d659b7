package redisnode

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// listMembers returns a member for each character of ids.
func listMembers(ids string) memberList {
	members := memberList{}
	for _, id := range ids {
		members[string(id)+".invalid:6379"] = string(id)
	}
	return members
}

func TestClusterIsRecognizedByNodeIDs(t *testing.T) {
	// Capital letters are the first masters, and digits are members of another cluster.
	for _, tt := range []struct {
		name, known, listed string
		want                bool
	}{
		{"first lookup", "", "ABC", true},
		{"list is denied", "ABC", "", true},
		{"failover", "ABCabc", "BCabc", true},
		{"failover of the only shard", "Aa", "a", true},
		{"failover to a replica that was not listed", "ABC", "BCabc", true},
		{"two new replicas for each shard", "ABC", "ABCabcdef", true},
		{"all replicas failed", "ABCabc", "ABC", true},
		{"another cluster", "ABC", "123", false},
		{"member joined another cluster", "ABC", "123C", false},
		{"only known member joined another cluster", "A", "123A", false},
		{"shard joined another cluster", "ABab", "123Bb", false},
		{"shard became another cluster", "ABCabc", "Cc", false},
	} {
		var d directory
		d.members.Store(listMembers(tt.known))
		if _, got := d.recognize(listMembers(tt.listed)); got != tt.want {
			t.Errorf("%s: recognized %q after %q: %v, want %v", tt.name, tt.listed, tt.known, got, tt.want)
		}
	}
}

// Members learn of new replicas at different times.
func TestMasterMayListFewerMembersThanItsPeers(t *testing.T) {
	redisproc.Require(t)
	t.Parallel()
	c, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Shards: 1, Replicas: -1, NodeTimeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	n := fromCluster(&redis.ClusterOptions{Addrs: c.Addrs(), DialTimeout: time.Minute})
	n.directory.ask = func(ctx context.Context, conn *redisConn, addr, key string) (string, memberList, error) {
		master, members, err := askClusterMember(ctx, conn, addr, key)
		maps.Copy(members, listMembers("ab"))
		return master, members, err
	}
	if err := connectBound(t, n); err != nil {
		t.Error(err)
	}
}

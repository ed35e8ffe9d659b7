package redisnode

import (
	"context"
	"maps"
	"slices"
	"strings"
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
		if _, got := d.recognize("", listMembers(tt.listed)); got != tt.want {
			t.Errorf("%s: recognized %q after %q: %v, want %v", tt.name, tt.listed, tt.known, got, tt.want)
		}
	}
}

func TestClusterIsRecognizedAfterReplicasWereOmitted(t *testing.T) {
	// Each list starts with its master. The node was last connected to A.
	for _, tt := range []struct {
		name    string
		watched string // the lists that A has given
		lookups string // the lists that lookups find afterward
		want    bool   // for the last of them
	}{
		{"promoted master learns of its replicas", "Aab", "aA a a aAb", true},
		{"promoted master joins another cluster", "Aa", "a a123", false},
		{"replaced master claims the slots", "Aa", "a A", false},
		{"replaced master resumes with its old list", "Aab", "ab a Aab", false},
		{"master without its replicas", "Aab A", "A", true},
		{"absent replicas return", "Aab A", "A aAb", true},
		{"absent replica takes over", "Aa A", "a", true},
		{"master claims the slots after that", "Aa A", "a A", false},
		{"absent zone takes over", "Aabc Aa", "bc", true},
		{"replica omits itself before it takes over", "Aa", "A a", true},
		{"absent replica joins another cluster", "Aa A", "a123", false},
		{"absent replicas were replaced", "Aab A Ac", "ab", false},
	} {
		var d directory
		d.masterID.Store("A")
		for listed := range strings.FieldsSeq(tt.watched) {
			d.remember(listMembers(listed))
		}
		var got bool
		for listed := range strings.FieldsSeq(tt.lookups) {
			_, got = d.recognize(listed[:1]+".invalid:6379", listMembers(listed))
		}
		if got != tt.want {
			t.Errorf("%s: recognized: %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestLookupAsksAbsentReplicas(t *testing.T) {
	var d directory
	d.recognize("", listMembers("Aa"))
	d.masterID.Store("A")
	d.remember(listMembers("A"))
	d.remember(memberList{"moved.invalid:6379": "A"})
	if addrs := d.knownAddrs(); !slices.Contains(addrs, "a.invalid:6379") {
		t.Errorf("got %q, want the replica among them", addrs)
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

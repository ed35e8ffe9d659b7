package diagnosis

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisfacts"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// markerOf returns a marker for the server in a, with the given age in seconds.
func markerOf(a Answer, age int64, nodes int) node.Marker {
	const id = int64(1) << 43
	return node.Marker{Value: fmt.Sprintf("1 %d %s - 32000 %d", id, a.Facts.RunID, nodes), TTL: id - 1000*age}
}

func TestJudgeChecksMarkersAndFailover(t *testing.T) {
	sentinel := func(a *Answer, isolation float64) {
		a.Facts.Discovery, a.Facts.Replicas, a.Facts.NeedsReplicas, a.Facts.IsolationS = "sentinel", 2, isolation > 0, isolation
	}
	for name, test := range map[string]struct {
		change func(a *Answer, r *Rules)
		want   string // prefix of the only finding, which is about n2
	}{
		"healthy":      {func(*Answer, *Rules) {}, ""},
		"no marker":    {func(a *Answer, _ *Rules) { a.Marker = node.Marker{TTL: -2} }, "problem n2: has no valid marker key, so Config.Strict quarantines it from the first contact by a client: if your clients use no key prefix, the quarantine ends by itself 32s after that; while any of them locks on a server that this one replaces, let none connect here" + rediserr.SeeMoving},
		"stale marker": {func(a *Answer, _ *Rules) { a.Facts.RunID = "new" }, "problem n2: has no valid marker key, so Config.Strict quarantines it from the first contact by a client: if your clients use no key prefix"},
		"young marker": {func(a *Answer, _ *Rules) { a.Marker = markerOf(*a, 2, 3) }, "problem n2: is quarantined for 30s more: got a new marker key 2s ago"},
		"other count":  {func(a *Answer, _ *Rules) { a.Marker = markerOf(*a, 60, 5) }, "problem n2: is not a voter: other clients use it in a set of 5 nodes"},
		"new format":   {func(a *Answer, _ *Rules) { a.Marker.Value = "2" }, "problem n2: is not a voter: its key quorumlock:marker has an unknown format"},
		"evicts":       {func(a *Answer, _ *Rules) { a.Facts.MaxMemoryPolicy = "volatile-lru" }, "problem n2: is not a voter: it can evict locks"},
		"old server":   {func(a *Answer, _ *Rules) { a.Facts.RedisVersion = "6.0.16" }, "problem n2: is not a voter: it runs Redis 6.0.16"},
		"other slot": {func(a *Answer, _ *Rules) { a.MarkerErr = rediserr.Error("MOVED 1 h:1") },
			"problem n2: cannot be checked by Config.Strict (MOVED 1 h:1): give the whole cluster"},
		"replaced unseen": {func(a *Answer, _ *Rules) { a.Met, a.Run, a.MarkerID = true, a.Facts.RunID, 1<<44 },
			"problem n2: is quarantined for 32s more: lost its data since"},
		"promoted unseen": {func(a *Answer, _ *Rules) { a.Met, a.Run, a.MarkerID, a.Facts.ReplicationID = true, "old", 1<<43, "r" },
			"problem n2: is quarantined for 32s more: failed over since"},

		"replicas without Strict": {func(a *Answer, r *Rules) { r.Strict, a.Facts.Replicas = false, 1 }, "warning n2: has replicas"},
		"sentinel without Strict": {func(a *Answer, r *Rules) { r.Strict, a.Facts.Discovery = false, "sentinel" }, "warning n2: fails over to replicas"},
		"sentinel defaults":       {func(a *Answer, _ *Rules) { sentinel(a, 0) }, "warning n2: keeps accepting writes"},
		"sentinel at the limit":   {func(a *Answer, _ *Rules) { sentinel(a, 20) }, "note n2: can give a lock two holders if it is replaced while paused"},
		"sentinel too lax":        {func(a *Answer, _ *Rules) { sentinel(a, 21) }, "warning n2: can accept writes for 21s in a partition, so a failover could give a lock with a TTL of 10s two holders: raise Config.MaxTTL to 31s"},
		"cluster": {func(a *Answer, r *Rules) {
			r.OneSlot, a.Facts.Cluster, a.Facts.ClusterNodes, a.Facts.Replicas, a.Facts.IsolationS = true, true, 6, 1, 15
		}, "note n2: can give a lock two holders if it is replaced while paused"},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			r.Strict, r.TTL = true, 10*time.Second
			for i := range a {
				a[i].Facts.RunID = fmt.Sprint("run", i)
				a[i].Marker = markerOf(a[i], 3600, 3)
			}
			test.change(&a[1], &r)
			var want []string
			if test.want != "" {
				want = append(want, test.want)
			}
			wantFindings(t, judgeFacts(a, r), want)
		})
	}
}

func TestJudgeChecksClusterOfOneShard(t *testing.T) {
	const (
		unbounded = "warning n2: is the master of its cluster's only shard"
		bounded   = "note n2: can give a lock two holders if it is replaced while paused"
	)
	for name, test := range map[string]struct {
		members, replicas int
		needsReplicas     bool
		isolation         float64
		want              []string
	}{
		"one node":      {1, 0, false, 0, nil},
		"defaults":      {3, 2, false, 0, []string{unbounded}},
		"empty master":  {2, 0, false, 0, nil},
		"as advised":    {3, 2, true, 12, []string{bounded}},
		"one replica":   {2, 1, true, 12, []string{bounded, "note n2: has min-replicas-to-write set; with one replica"}},
		"CONFIG denied": {3, 2, true, 0, []string{"warning n2: does not report min-replicas-max-lag"}},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			r.Strict, r.OneSlot, r.TTL = true, true, 10*time.Second
			for i := range a {
				a[i].Facts.RunID = fmt.Sprint("run", i)
				a[i].Marker = markerOf(a[i], 3600, 3)
			}
			f := a[1].Facts
			f.Discovery, f.Cluster, f.ClusterShards, f.ClusterNodes = "cluster", true, 1, test.members
			f.Replicas, f.NeedsReplicas, f.IsolationS = test.replicas, test.needsReplicas, test.isolation
			wantFindings(t, judgeFacts(a, r), test.want)
		})
	}
}

// While the only replica is down, the advised setting would stop all writes at once.
func TestJudgeAdvisesReplicasBeforeRequiringThem(t *testing.T) {
	for _, f := range []node.Facts{
		{Discovery: "cluster", Cluster: true, ClusterShards: 1, Unreported: []string{redisfacts.AbsentReplicas}},
		{Discovery: "sentinel"},
	} {
		a, r := goodNodes(1), defaultRules
		r.Strict = true
		facts := a[0].Facts
		facts.Discovery, facts.Cluster, facts.ClusterShards, facts.Unreported = f.Discovery, f.Cluster, f.ClusterShards, f.Unreported
		const want = "connect two replicas first, because a master without one will reject all writes, and then set min-replicas-to-write 1"
		if got := fmt.Sprint(judgeFacts(a, r).Findings); !strings.Contains(got, want) {
			t.Errorf("%s: no %q in %s", f.Discovery, want, got)
		}
	}
}

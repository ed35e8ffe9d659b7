package diagnosis

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisfacts"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// markerOf returns a marker for the server in a, with the given age in seconds.
func markerOf(a Answer, age int64, nodes int) node.Marker {
	const id = int64(1) << 43
	return node.Marker{Value: fmt.Sprintf("1 %d %s - 32000 %d", id, strings.ReplaceAll(a.Facts.RunID, " ", "_"), nodes), TTL: id - 1000*age}
}

func TestJudgeChecksMarkersAndFailover(t *testing.T) {
	sentinel := func(a *Answer, isolation float64) {
		a.Facts.Discovery, a.Facts.Replicas, a.Facts.NeedsReplicas, a.Facts.IsolationS = "sentinel", 2, isolation > 0, isolation
	}
	for name, test := range map[string]struct {
		change func(a *Answer, r *Rules)
		want   string // prefix of the only finding, which is about n2
	}{
		"healthy":                    {func(*Answer, *Rules) {}, ""},
		"no marker":                  {func(a *Answer, _ *Rules) { a.Marker = node.Marker{TTL: -2} }, "note n2: has no valid marker key, so it is quarantined from the first contact by a client: if your clients use the key prefix \"lock:\", the quarantine ends by itself 32s after that; while any of them locks on a server that this one replaces, let none connect here" + rediserr.SeeMoving},
		"stale marker":               {func(a *Answer, _ *Rules) { a.Facts.RunID = "new" }, "note n2: has no valid marker key, so it is quarantined from the first contact by a client: if your clients use the key prefix \"lock:\""},
		"young marker":               {func(a *Answer, _ *Rules) { a.Marker = markerOf(*a, 2, 3) }, "problem n2: is quarantined for 30s more: got a new marker key 2s ago"},
		"other count":                {func(a *Answer, _ *Rules) { a.Marker = markerOf(*a, 60, 5) }, "problem n2: is not a voter: other clients use it in a set of 5 nodes"},
		"new format":                 {func(a *Answer, _ *Rules) { a.Marker.Value = "2" }, "problem n2: is not a voter: its key quorumlock:marker has an unknown format"},
		"evicts":                     {func(a *Answer, _ *Rules) { a.Facts.MaxMemoryPolicy = "volatile-lru" }, "problem n2: is not a voter: it can evict locks"},
		"old server":                 {func(a *Answer, _ *Rules) { a.Facts.RedisVersion = "6.0.16" }, ""},
		"old server, Strict":         {func(a *Answer, r *Rules) { a.Facts.RedisVersion, r.Strict = "6.0.16", true }, "problem n2: is not a voter: it runs Redis 6.0.16"},
		"Upstash":                    {func(a *Answer, _ *Rules) { a.Traits.Upstash = true }, "problem n2: is not a voter: it is Upstash"},
		"plain client's claims":      {func(a *Answer, _ *Rules) { a.Claims = slices.Repeat([]node.Marker{protocol.PlainClaim}, 3) }, ""},
		"cluster clients came first": {func(a *Answer, _ *Rules) { a.Claims = slices.Repeat([]node.Marker{a.Marker}, 3) }, "problem n2: is not a voter: cluster clients use this Cluster"},
		"plain clients came first":   {func(a *Answer, _ *Rules) { a.Marker = protocol.PlainClaim }, "problem n2: is not a voter: plain clients use this Cluster"},
		"other slot": {func(a *Answer, _ *Rules) { a.MarkerErr = rediserr.Error("MOVED 1 h:1") },
			"problem n2: cannot be checked for a loss of data (MOVED 1 h:1): give the whole cluster"},
		"replaced unseen": {func(a *Answer, _ *Rules) { a.Met, a.Run, a.MarkerID = true, a.Facts.RunID, 1<<44 },
			"problem n2: is quarantined for 32s more: lost its data since"},
		"promoted unseen": {func(a *Answer, _ *Rules) { a.Met, a.Run, a.MarkerID, a.Facts.ReplicationID = true, "old", 1<<43, "r" },
			"problem n2: is quarantined for 32s more: failed over since"},

		"replicas":                   {func(a *Answer, _ *Rules) { a.Facts.Replicas = 1 }, "warning n2: keeps accepting writes"},
		"sentinel defaults":          {func(a *Answer, _ *Rules) { sentinel(a, 0) }, "problem n2: is not a voter: it lacks min-replicas-to-write"},
		"sentinel defaults, allowed": {func(a *Answer, r *Rules) { sentinel(a, 0); r.Anonymous = true }, "warning n2: keeps accepting writes"},
		"sentinel at the limit":      {func(a *Answer, _ *Rules) { sentinel(a, 20) }, "note n2: can give a lock two holders if it is replaced while paused"},
		"sentinel too lax":           {func(a *Answer, _ *Rules) { sentinel(a, 21) }, "warning n2: can accept writes for 21s in a partition, so a failover could give a lock with a TTL of 10s two holders: raise Config.MaxTTL to 31s"},
		"cluster": {func(a *Answer, r *Rules) {
			r.OneSlot, a.Facts.Cluster, a.Facts.ClusterNodes, a.Facts.Replicas, a.Facts.IsolationS = true, true, 6, 1, 15
		}, "note n2: can give a lock two holders if it is replaced while paused"},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			r.TTL = 10 * time.Second
			test.change(&a[1], &r)
			var want []string
			if test.want != "" {
				want = append(want, test.want)
			}
			report := judgeFacts(a, r)
			wantFindings(t, report, want)
			wantNoBlameOfStrict(t, report, r)
		})
	}
}

func TestJudgeNotesUnusedPrefix(t *testing.T) {
	unmarked := func(severity, node string) string { return severity + " " + node + ": has no valid marker key" }
	notes := []string{unmarked("note", "n1"), unmarked("note", "n2"), unmarked("note", "n3")}
	problems := []string{unmarked("problem", "n1"), unmarked("problem", "n2"), unmarked("problem", "n3"), "problem : 0 of 3 nodes may vote"}
	const firstWait = "note : the first client with this key prefix will wait "
	for name, test := range map[string]struct {
		change func(a *Answer, r *Rules) // applied to each node
		want   []string
	}{
		"default":          {func(*Answer, *Rules) {}, append(notes, firstWait+"32s")},
		"wait of a minute": {func(_ *Answer, r *Rules) { r.MaxTTL = 58 * time.Second }, append(notes, firstWait+"1m0s")},
		"longer wait":      {func(_ *Answer, r *Rules) { r.MaxTTL = 59 * time.Second }, problems},
		"Strict":           {func(_ *Answer, r *Rules) { r.Strict = true }, problems},
		"the Locker has failed to write a marker": {func(a *Answer, _ *Rules) { a.Met, a.Standing = true, errors.New("not connected") }, problems},
		"shortened marker":                        {func(a *Answer, _ *Rules) { a.Marker = node.Marker{Value: markerOf(*a, 0, 3).Value, TTL: 1000} }, problems},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			for i := range a {
				a[i].Marker = node.Marker{TTL: -2}
				test.change(&a[i], &r)
			}
			report := judgeFacts(a, r)
			wantFindings(t, report, test.want)
			wantNoBlameOfStrict(t, report, r)
			if n := report.Nodes[0]; report.QuorumMayVote || n.Votes || !n.NeedsMarker || n.QuarantinedS != r.Quarantine().Seconds() {
				t.Errorf("got %+v, want no quorum, and nodes that await a marker", report)
			}
		})
	}
}

func TestJudgeNotesFirstWaitOnlyIfQuorumFollows(t *testing.T) {
	a := goodNodes(3)
	a[0].Marker, a[1].Facts.Role = node.Marker{TTL: -2}, "replica"
	wantFindings(t, judgeFacts(a, defaultRules), []string{"problem n2: is a replica", "note n1: has no valid marker", "note : the first client"})
	a[2].Facts.Role = "replica"
	wantFindings(t, judgeFacts(a, defaultRules), []string{
		"problem n2: is a replica", "problem n3: is a replica", "problem : 0 of 3 nodes may vote", "note n1: has no valid marker",
	})
}

func TestJudgeChecksClusterOfOneShard(t *testing.T) {
	const (
		barred    = "problem n2: is not a voter: it lacks min-replicas-to-write"
		unbounded = "warning n2: is the master of its cluster's only shard"
		bounded   = "note n2: can give a lock two holders if it is replaced while paused"
	)
	for name, test := range map[string]struct {
		members, replicas    int
		needsReplicas, allow bool
		isolation            float64
		want                 []string
	}{
		"one node":              {1, 0, false, false, 0, nil},
		"defaults":              {3, 2, false, false, 0, []string{barred}},
		"defaults, allowed":     {3, 2, false, true, 0, []string{unbounded}},
		"no replica connected":  {2, 0, false, false, 0, []string{barred}},
		"empty master, allowed": {2, 0, false, true, 0, nil},
		"as advised":            {3, 2, true, false, 12, []string{bounded}},
		"one replica":           {2, 1, true, false, 12, []string{bounded, "note n2: has min-replicas-to-write set; with one replica"}},
		"CONFIG denied":         {3, 2, true, false, 0, []string{"warning n2: does not report min-replicas-max-lag"}},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			r.OneSlot, r.TTL, r.Anonymous = true, 10*time.Second, test.allow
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
		{Discovery: "cluster", Cluster: true, ClusterShards: 1, ClusterNodes: 2, Unreported: []string{redisfacts.AbsentReplicas}},
		{Discovery: "sentinel"},
	} {
		for _, allow := range []bool{false, true} {
			a, r := goodNodes(1), defaultRules
			r.OneSlot, r.Anonymous = true, allow
			facts := a[0].Facts
			facts.Discovery, facts.Unreported = f.Discovery, f.Unreported
			facts.Cluster, facts.ClusterShards, facts.ClusterNodes = f.Cluster, f.ClusterShards, f.ClusterNodes
			const want = "connect two replicas first, because a master without one will reject all writes, and then set min-replicas-to-write 1"
			got := fmt.Sprint(judgeFacts(a, r).Findings)
			if strings.Count(got, want) != 1 || strings.Contains(got, "before you move slots") != f.Cluster {
				t.Errorf("%s, AllowUnidentified %t: want %q once, and advice on slots for a Cluster, in %s", f.Discovery, allow, want, got)
			}
		}
	}
}

package diagnosis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestJudgeWithBestEffort(t *testing.T) {
	const flush = "note: can give a lock two holders through a flush"
	for name, test := range map[string]struct {
		change func(a *Answer)
		want   []string // part of each finding about the node
	}{
		"healthy":          {func(*Answer) {}, []string{flush + ", which Config.BestEffort accepts"}},
		"new":              {func(a *Answer) { a.Facts.UptimeS = 0 }, []string{flush}},
		"restarted unseen": {func(a *Answer) { a.Met, a.Run = true, "old" }, []string{flush}},
		"marker refused":   {func(a *Answer) { a.MarkerErr = rediserr.Error("ERR no") }, []string{flush}},
		"cloud defaults": {func(a *Answer) {
			a.Facts.Persistence, a.Facts.Replicas, a.Facts.MaxMemoryPolicy = node.Persistence{}, 1, "volatile-lru"
		}, []string{flush + ", a restart, a failover or eviction (maxmemory-policy volatile-lru), which"}},
		"unidentified": {func(a *Answer) { a.Facts.RunID, a.Facts.RefusedInfo = "", "NOPERM" },
			[]string{flush + ", a failover (it may have unreported replicas) or being listed under two addresses"}},
		"clock ahead": {func(a *Answer) { a.Facts.Clock.AheadMS = 5000 }, []string{flush, "note: has a clock that is 5s ahead"}},
		"Redis 5":     {func(a *Answer) { a.Facts.RedisVersion = "5.0.14" }, []string{"note: runs redis", flush}},
		"marker": {func(a *Answer) { a.Marker = markerOf(*a, 60, 3) },
			[]string{"warning: has a marker key under this prefix", flush}},
		"marker on a shard": {func(a *Answer) { a.Marker, a.Facts.Slot, a.Facts.FullCoverage = markerOf(*a, 60, 3), 10918, "no" },
			[]string{`delete the key "lock:{ql2-gmrs}quorumlock:marker"`, flush}},
		"unknown cluster size": {func(a *Answer) { a.Facts.Cluster = true }, []string{"warning: is in cluster mode", flush}},
		"replica":              {func(a *Answer) { a.Facts.Role = "replica" }, []string{"problem: is a replica"}},
		"duplicate":            {func(a *Answer) { a.Facts.RunID = "run id of 1" }, []string{"problem: is the same server as n1"}},
		"full":                 {func(a *Answer) { a.Facts.RefusedWrites = "OOM" }, []string{"problem: rejects writes"}},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			r.BestEffort, r.KeyPrefix = true, "lock:"
			a[1].Marker = node.Marker{TTL: -2}
			test.change(&a[1])
			var got []string
			for _, f := range judgeFacts(a, r).Findings {
				if f.Node == "n2" || f.Node == "" {
					got = append(got, fmt.Sprintf("%s: %s", f.Severity, f.Text))
				}
			}
			wantParts(t, got, test.want)
		})
	}
}

func TestRefusalsThatBestEffortLiftsNameIt(t *testing.T) {
	for name, change := range map[string]func(f *node.Facts, r *Rules){
		"unknown cluster size": func(f *node.Facts, _ *Rules) { f.Cluster = true },
		"unidentified":         func(f *node.Facts, _ *Rules) { f.RunID = "" },
		"replaceable":          func(f *node.Facts, _ *Rules) { f.Discovery = "sentinel" },
		"evicting":             func(f *node.Facts, _ *Rules) { f.MaxMemoryPolicy = "volatile-lru" },
		"outdated, replicated": func(f *node.Facts, _ *Rules) { f.NeedsReplicas, f.RedisVersion = true, "6.0.16" },
		"outdated":             func(f *node.Facts, r *Rules) { r.Strict, f.RedisVersion = true, "6.0.16" },
		"Dragonfly":            func(f *node.Facts, r *Rules) { r.Strict, f.Server, f.RunID = true, "dragonfly", "" },
	} {
		a, r := goodNodes(1), defaultRules
		change(a[0].Facts, &r)
		if f := judgeFacts(a, r).Findings[0]; !strings.Contains(f.Text, "if a rare second holder does no harm, set Config.BestEffort") {
			t.Errorf("%s: got %q, want the alternative and its cost", name, f)
		}
	}
}

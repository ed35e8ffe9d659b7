package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const upgrade = "note: if two of the three masters fail over within 32s, as in an upgrade"

func TestCheckShards(t *testing.T) {
	for name, test := range map[string]struct {
		change func(n []audit.NodeReport)
		want   []string // part of each finding
	}{
		"healthy":          {func([]audit.NodeReport) {}, nil},
		"unreachable":      {func(n []audit.NodeReport) { n[0].Facts = nil }, nil},
		"two shards":       {func(n []audit.NodeReport) { n[0].Facts.ClusterShards, n[0].Facts.Master = 2, "m2" }, []string{"use FromClient"}},
		"shared master":    {func(n []audit.NodeReport) { n[0].Facts.Master = "m2" }, []string{"move slot 2 "}},
		"just moved":       {func(n []audit.NodeReport) { n[0].Facts.Master, n[0].Votes = "m2", false }, []string{"move slot 1 "}},
		"one master":       {func(n []audit.NodeReport) { n[1].Facts.Master, n[2].Facts.Master = "m1", "m1" }, []string{"move slot 2 ", "move slot 3 "}},
		"full coverage":    {func(n []audit.NodeReport) { n[1].Facts.FullCoverage = "yes" }, []string{"note: the whole cluster stops"}},
		"unknown coverage": {func(n []audit.NodeReport) { n[1].Facts.FullCoverage = "" }, []string{"note: the cluster does not report"}},
		"no replicas":      {func(n []audit.NodeReport) { n[1].Facts.FullCoverage, n[2].Facts.Replicas = "yes", 0 }, []string{"warning: if a master without replicas"}},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := goodShards()
			test.change(nodes)
			if f := nodes[0].Facts; f == nil || f.ClusterShards == 3 {
				test.want = append(test.want, upgrade)
			}
			wantParts(t, shardFindings(defaultRules, nodes), test.want)
		})
	}
}

func TestCheckShardsGivesRemediesForManagedClusters(t *testing.T) {
	bestEffort, nodes := defaultRules, goodShards()
	bestEffort.BestEffort = true
	wantParts(t, shardFindings(defaultRules, nodes), []string{upgrade})
	wantParts(t, shardFindings(bestEffort, nodes), nil)

	nodes[1].Facts.Master = "m1"
	wantParts(t, shardFindings(bestEffort, nodes), []string{"note: slots 1 and 2 share the master m1, so locking pauses while it fails over"})
	wantParts(t, shardFindings(defaultRules, nodes), []string{"blocks CLUSTER SETSLOT, as ElastiCache does, restore a backup", upgrade})
	nodes[1].Facts.Persistence.AppendFsync = "everysec" // CONFIG is allowed
	if got := shardFindings(defaultRules, nodes)[0]; !strings.HasSuffix(got, "move slot 2 to a master that has none of the three") {
		t.Errorf("got %q, want only the advice to move the slot", got)
	}
}

// goodShards returns the reports of three healthy shards.
func goodShards() (nodes []audit.NodeReport) {
	for slot := 1; slot <= 3; slot++ {
		nodes = append(nodes, audit.NodeReport{Votes: true, Facts: &node.Facts{Slot: slot, Master: fmt.Sprint("m", slot), ClusterShards: 3, Replicas: 1, FullCoverage: "no"}})
	}
	return nodes
}

func shardFindings(r Rules, nodes []audit.NodeReport) (found []string) {
	r.checkShards(nodes, func(s audit.Severity, format string, args ...any) {
		found = append(found, string(s)+": "+fmt.Sprintf(format, args...))
	})
	return found
}

// wantParts checks that each finding contains the corresponding part.
func wantParts(t *testing.T, findings, parts []string) {
	t.Helper()
	if !slices.EqualFunc(findings, parts, strings.Contains) {
		t.Errorf("got %q, want %q", findings, parts)
	}
}

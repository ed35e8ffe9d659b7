package audit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestCheckShards(t *testing.T) {
	for name, test := range map[string]struct {
		change func(n []NodeReport)
		want   []string // part of each finding
	}{
		"healthy":          {func([]NodeReport) {}, nil},
		"unreachable":      {func(n []NodeReport) { n[0].Facts = nil }, nil},
		"two shards":       {func(n []NodeReport) { n[0].Facts.ClusterShards, n[0].Facts.Master = 2, "m2" }, []string{"use FromClient"}},
		"shared master":    {func(n []NodeReport) { n[0].Facts.Master = "m2" }, []string{"move slot 2 "}},
		"just moved":       {func(n []NodeReport) { n[0].Facts.Master, n[0].Votes = "m2", false }, []string{"move slot 1 "}},
		"one master":       {func(n []NodeReport) { n[1].Facts.Master, n[2].Facts.Master = "m1", "m1" }, []string{"move slot 2 ", "move slot 3 "}},
		"full coverage":    {func(n []NodeReport) { n[1].Facts.FullCoverage = "yes" }, []string{"note: the whole cluster stops"}},
		"unknown coverage": {func(n []NodeReport) { n[1].Facts.FullCoverage = "" }, []string{"note: the cluster does not report"}},
		"no replicas":      {func(n []NodeReport) { n[1].Facts.FullCoverage, n[2].Facts.Replicas = "yes", 0 }, []string{"warning: if a master without replicas"}},
	} {
		t.Run(name, func(t *testing.T) {
			var nodes []NodeReport
			for slot := 1; slot <= 3; slot++ {
				nodes = append(nodes, NodeReport{Votes: true, Facts: &node.Facts{Slot: slot, Master: fmt.Sprint("m", slot), ClusterShards: 3, Replicas: 1, FullCoverage: "no"}})
			}
			test.change(nodes)
			var got []string
			defaultRules.checkShards(nodes, func(s Severity, format string, args ...any) {
				got = append(got, string(s)+": "+fmt.Sprintf(format, args...))
			})
			if len(got) != len(test.want) {
				t.Fatalf("got %q, want %q", got, test.want)
			}
			for i, want := range test.want {
				if !strings.Contains(got[i], want) {
					t.Errorf("got %q, want %q", got[i], want)
				}
			}
		})
	}
}

package preflight

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/audit"
	locknode "github.com/quorumlock/quorumlock/redlock/node"
)

// auditFaultyServers returns the audit's findings about various servers, one on each line.
func auditFaultyServers() string {
	var text strings.Builder
	for _, f := range []locknode.Facts{
		{},
		{RunID: "a", Cluster: true, ClusterNodes: 6},
		{RunID: "a", Cluster: true, ClusterNodes: 1, ClusterShards: 1, Slot: 1},
		{RunID: "a", RoundTripMS: 900},
		{RunID: "a", Server: "dragonfly"},
		{RunID: "a", Persistence: locknode.Persistence{AppendOnly: "no"}},
		{RunID: "a", RefusedScripts: map[string]string{"acquire": "ERR no TIME"}},
		{RunID: "a", Replicas: 2, NeedsReplicas: true},
		{RunID: "a", Replicas: 2, NeedsReplicas: true, IsolationS: 12},
	} {
		for _, on := range []bool{false, true} {
			r := audit.Rules{NodeTimeout: time.Second, TTL: 10 * time.Second}
			r.MaxTTL = r.TTL
			r.Strict, r.Durable, r.Anonymous = on, on, on
			for _, finding := range audit.Judge([]audit.Answer{{Node: "n1", Facts: &f}}, r).Findings {
				fmt.Fprintln(&text, finding.Text)
			}
		}
	}
	return text.String()
}

func TestEveryEditChangesTheAuditsText(t *testing.T) {
	text := auditFaultyServers()
	for _, edits := range [][]string{flagEdits, compareEdits} {
		edited := strings.NewReplacer(edits...).Replace(text)
		for i := 0; i < len(edits); i += 2 {
			others := slices.Concat(edits[:i], edits[i+2:])
			if strings.NewReplacer(others...).Replace(text) == edited {
				t.Errorf("no finding says %q", edits[i])
			}
		}
		text = edited
	}
}

func TestRewordRemovesAdviceThatNoFlagCanFollow(t *testing.T) {
	found := auditFaultyServers()
	reworded := Plan{}.reword(found).Error()
	for _, advice := range []string{"Config.MaxTTL", "at most 0s", "set Config.", "FromShards", "FromClient", "unset "} {
		if !strings.Contains(found, advice) || strings.Contains(reworded, advice) {
			t.Errorf("want %q only before rewording, which gives:\n%s", advice, reworded)
		}
	}
}

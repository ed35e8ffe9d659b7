package preflight

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	locknode "github.com/quorumlock/quorumlock/redlock/node"
)

// A reportingNode is a node, and its own connection, that supports only audits.
type reportingNode struct {
	locknode.MarkerConn
	facts locknode.Facts
}

func (reportingNode) String() string { return "n1" }
func (reportingNode) Close() error   { return nil }

func (n reportingNode) Connect(context.Context, time.Duration) (locknode.Conn, error) { return n, nil }

func (n reportingNode) Peer() locknode.Peer {
	f := n.facts
	return locknode.Peer{RunID: f.RunID, Version: f.RedisVersion, ClusterNodes: f.ClusterNodes, Slot: f.Slot, Volatile: f.Persistence.AppendOnly == "no"}
}

func (n reportingNode) Facts(context.Context, string, clock.Clock) (*locknode.Facts, error) {
	return &n.facts, nil
}

func (reportingNode) SwapMarker(context.Context, string, string, locknode.Marker) (locknode.Marker, error) {
	return locknode.Marker{}, nil
}

// auditFaultyServers returns the audit's findings about various servers, one on each line.
func auditFaultyServers(t *testing.T) string {
	var text strings.Builder
	for _, f := range []locknode.Facts{
		{},
		{RunID: "a", Cluster: true, ClusterNodes: 6},
		{RunID: "a", Cluster: true, ClusterNodes: 1, ClusterShards: 1, Slot: 1},
		{RunID: "a", RoundTripMS: 900},
		{RunID: "a", RedisVersion: "6.0.16"},
		{RunID: "a", Server: "dragonfly"},
		{RunID: "a", Persistence: locknode.Persistence{AppendOnly: "no"}},
		{RunID: "a", RefusedScripts: map[string]string{"acquire": "ERR no TIME"}},
		{RunID: "a", Replicas: 2, NeedsReplicas: true},
		{RunID: "a", Replicas: 2, NeedsReplicas: true, IsolationS: 12},
	} {
		for _, on := range []bool{false, true} {
			cfg := redlock.Config{NodeTimeout: time.Second, TTL: 10 * time.Second, MaxTTL: 10 * time.Second, Strict: on, DurableNodes: on, AllowUnidentified: on}
			report, err := redlock.Audit(t.Context(), []redlock.Node{reportingNode{facts: f}}, cfg)
			if err != nil {
				t.Fatal(err)
			}
			for _, finding := range report.Findings {
				fmt.Fprintln(&text, finding.Text)
			}
		}
	}
	return text.String()
}

func TestEveryEditChangesTheAuditsText(t *testing.T) {
	text := auditFaultyServers(t)
	edited := strings.NewReplacer(flagEdits...).Replace(text)
	for i := 0; i < len(flagEdits); i += 2 {
		others := slices.Concat(flagEdits[:i], flagEdits[i+2:])
		if strings.NewReplacer(others...).Replace(text) == edited {
			t.Errorf("no finding says %q", flagEdits[i])
		}
	}
}

func TestRewordRemovesAdviceThatNoFlagCanFollow(t *testing.T) {
	found := auditFaultyServers(t)
	reworded := reword(found).Error()
	for _, advice := range []string{"Config.MaxTTL", "at most 0s", "set Config.", "FromShards", "FromClient", "unset "} {
		if !strings.Contains(found, advice) || strings.Contains(reworded, advice) {
			t.Errorf("want %q only before rewording, which gives:\n%s", advice, reworded)
		}
	}
}

package preflight

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/redlock"
	locknode "github.com/quorumlock/quorumlock/redlock/node"
)

func quarantined(seconds float64) node {
	return node{audit: redlock.NodeReport{QuarantinedS: seconds, Facts: new(locknode.Facts)}}
}

func TestJudgeTellsQuorumFromQuarantine(t *testing.T) {
	voter := node{audit: redlock.NodeReport{Votes: true, Facts: new(locknode.Facts)}}
	down := node{state: cluster.NodeState{Err: errors.New("connection refused")}}
	slow := node{audit: redlock.NodeReport{WhyNot: "does not answer"}}
	for name, test := range map[string]struct {
		nodes      []node
		hasQuorum  bool
		quarantine time.Duration
	}{
		"minority down":          {[]node{voter, voter, down}, true, 0},
		"minority quarantined":   {[]node{voter, voter, quarantined(9)}, true, 9 * time.Second},
		"all quarantined":        {[]node{quarantined(1), quarantined(4.2), quarantined(2)}, false, 5 * time.Second},
		"down and quarantined":   {[]node{voter, down, quarantined(9)}, false, 9 * time.Second},
		"too slow for the audit": {[]node{voter, slow, slow}, true, 0},
	} {
		r, err := Plan{}.judge(test.nodes)
		if err != nil || r.HasQuorum != test.hasQuorum || r.Quarantine != test.quarantine {
			t.Errorf("%s: got %+v, %v", name, r, err)
		}
	}
}

func TestJudgeNeedsMajorityThatCanRelease(t *testing.T) {
	voter := node{audit: redlock.NodeReport{Votes: true, Facts: new(locknode.Facts)}}
	noEval := node{audit: voter.audit, denied: []string{"eval"}}
	down := node{state: cluster.NodeState{Err: errors.New("connection refused")}}
	for name, third := range map[string]node{"voter": voter, "without EVAL": noEval, "down": down} {
		r, err := Plan{}.judge([]node{voter, noEval, third})
		if (err == nil) != (name == "voter") {
			t.Errorf("third node %s: got %+v, %v", name, r, err)
		}
	}
}

func TestComparisonDoesNotWaitForQuarantine(t *testing.T) {
	n := quarantined(32)
	n.audit.WhyNot = "was 15s ahead"
	remote := cli.NodeSet{Kind: cli.KindRemote}
	r, err := Plan{Nodes: remote}.judge([]node{n})
	if err != nil || len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], n.audit.WhyNot) {
		t.Errorf("run: got %+v, %v; want a warning with the cause", r, err)
	}
	_, err = Plan{Nodes: remote, Comparison: true}.judge([]node{n})
	if err == nil || !strings.Contains(err.Error(), n.audit.WhyNot) || !strings.Contains(err.Error(), "pass -best-effort") {
		t.Errorf("compare: got error %v, want the cause and a fix", err)
	}
}

func TestEveryPeersCommandHasTrial(t *testing.T) {
	for _, lock := range peer.All {
		for _, command := range lock.Commands {
			if !lock.IsQuorumlock() && trialArgs(command, "k") == nil {
				t.Errorf("%s needs %s, which the check does not try", lock.Name, command)
			}
		}
	}
}

func TestGrantCommandOmitsUnusualUserName(t *testing.T) {
	var n node
	n.URL = "redis://a%27%3Bb:hunter2@h:1"
	got := grantCommand(n, []string{keyRule, "+client|tracking", "+scan"})
	if want := "ACL SETUSER USER '~redlock-bench:*' '+client|tracking' +scan"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

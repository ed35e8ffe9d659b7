package protocol

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// The quarantine must cover MaxTTL on the slowest clock, plus one second for
// the resolution of the uptime.
func TestQuarantineIsLongEnough(t *testing.T) {
	for _, c := range []struct {
		maxTTL time.Duration
		drift  clock.Drift
		want   time.Duration
	}{
		{time.Millisecond, clock.Drift{}, 2 * time.Second},
		{time.Second, clock.Drift{}, 3 * time.Second},
		{10 * time.Second, clock.Drift{}, 12 * time.Second},
		{30 * time.Second, clock.Drift{}, 32 * time.Second},
		{time.Hour, clock.Drift{}, 3638 * time.Second},                                                     // the drift allowance is 36.002 s
		{1500 * time.Millisecond, clock.Drift{Rate: 0.25, Slack: 125 * time.Millisecond}, 3 * time.Second}, // 2 s exactly
		{1501 * time.Millisecond, clock.Drift{Rate: 0.25, Slack: 125 * time.Millisecond}, 4 * time.Second},
		{10 * time.Second, clock.Drift{Rate: 0.5, Slack: time.Second}, 17 * time.Second},
		{10 * time.Second, clock.Drift{Rate: 0.5, Slack: time.Second + 1}, 18 * time.Second},
	} {
		if got := (Rules{MaxTTL: c.maxTTL, Drift: c.drift}).Quarantine(); got != c.want {
			t.Errorf("MaxTTL %v with %+v: %v, want %v", c.maxTTL, c.drift, got, c.want)
		}
		// With fencing, the clocks also need time to pass any lost counter.
		if got := (Rules{MaxTTL: c.maxTTL, Drift: c.drift, Fenced: true}).Quarantine(); got != max(c.want, 5*time.Second) {
			t.Errorf("MaxTTL %v with %+v and Fenced: %v", c.maxTTL, c.drift, got)
		}
	}
}

// one returns Voters with a single node.
func one(r Rules) *Voters { return NewVoters([]string{"n"}, r, clock.Instant{}) }

// master returns the Peer of a standalone master.
func master(run, data string, uptime time.Duration) node.Peer {
	return node.Peer{ID: 1, RunID: run, ReplicationID: data, Uptime: uptime}
}

const month = 30 * 24 * time.Hour

// Times are relative to the creation of the Voters. A quarantine lasts 12
// s.
func TestQuarantineEndTime(t *testing.T) {
	type meeting struct {
		at time.Duration
		node.Peer
	}
	replica := node.Peer{ID: 1, RunID: "a", ReplicationID: "d", Uptime: month, Replica: true}
	member := node.Peer{ID: 1, RunID: "a", ReplicationID: "d", Uptime: month, ClusterNodes: 3}
	alone := node.Peer{ID: 1, RunID: "a", ReplicationID: "d", Uptime: month, ClusterNodes: 1}
	for _, c := range []struct {
		name string
		cfg  Rules
		meet []meeting
		want time.Duration // grants count in rounds that start at or after this time
	}{
		{"long uptime", Rules{}, []meeting{{5 * time.Second, master("a", "d", month)}}, 5*time.Second + 12*time.Second - month},
		{"up just long enough", Rules{}, []meeting{{5 * time.Second, master("a", "d", 12*time.Second)}}, 5 * time.Second},
		{"a second less", Rules{}, []meeting{{5 * time.Second, master("a", "d", 11*time.Second)}}, 6 * time.Second},
		{"just started", Rules{}, []meeting{{5 * time.Second, master("a", "d", 0)}}, 17 * time.Second},
		{"wall clock stepped back since", Rules{}, []meeting{{5 * time.Second, master("a", "d", -time.Minute)}}, 17 * time.Second},
		{"reconnected", Rules{}, []meeting{
			{0, master("a", "d", 3*time.Second)}, {4 * time.Second, master("a", "d", 7*time.Second)},
		}, 9 * time.Second},
		{"reconnected, clock stepped ahead", Rules{}, []meeting{
			{0, master("a", "d", 3*time.Second)}, {4 * time.Second, master("a", "d", 67*time.Second)},
		}, 9 * time.Second},
		{"reconnected, clock stepped back", Rules{}, []meeting{
			{0, master("a", "d", 3*time.Second)}, {4 * time.Second, master("a", "d", -53*time.Second)},
		}, 9 * time.Second},
		{"restarted", Rules{}, []meeting{{0, master("a", "d", month)}, {time.Minute, master("b", "e", 0)}}, 72 * time.Second},
		{"restarted, same data", Rules{}, []meeting{{0, master("a", "d", month)}, {time.Minute, master("b", "d", 0)}}, 72 * time.Second},
		{"restarted, reports a long uptime", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("b", "e", month)},
		}, 72 * time.Second},
		{"restarted twice", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("b", "e", 0)}, {65 * time.Second, master("c", "f", 0)},
		}, 77 * time.Second},
		{"restarted, reconnected", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("b", "e", 0)}, {65 * time.Second, master("b", "e", month)},
		}, 72 * time.Second},
		{"restarted, earlier run_id returns", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("b", "e", 0)}, {65 * time.Second, master("a", "d", month)},
		}, 77 * time.Second},
		{"data replaced in the same process", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("a", "e", month)},
		}, 72 * time.Second},
		{"never replicated", Rules{}, []meeting{
			{0, master("a", "", month)}, {time.Minute, master("a", "", month)},
		}, 12*time.Second - month},
		{"first replication ID", Rules{}, []meeting{
			{0, master("a", "", month)}, {time.Minute, master("a", "e", month)},
		}, 72 * time.Second},
		{"replication ID cleared", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("a", "", month)},
		}, 12*time.Second - month},
		{"replication ID cleared, then set", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("a", "", month)}, {2 * time.Minute, master("a", "e", month)},
		}, 132 * time.Second},
		{"replica, then master", Rules{}, []meeting{{0, replica}, {time.Minute, master("a", "e", month)}}, 72 * time.Second},
		{"replica, then master with the same data", Rules{}, []meeting{{0, replica}, {time.Minute, master("a", "d", month)}}, 72 * time.Second},
		{"master, replica, master", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Second, replica}, {time.Minute, master("a", "d", month)},
		}, 72 * time.Second},
		{"former replica, reconnected", Rules{}, []meeting{
			{0, replica}, {time.Minute, master("a", "e", month)}, {2 * time.Minute, master("a", "e", month)},
		}, 72 * time.Second},
		{"cluster of three, then of one", Rules{}, []meeting{{0, member}, {time.Minute, alone}}, 72 * time.Second},
		{"cluster of one", Rules{}, []meeting{{0, alone}}, 12*time.Second - month},

		{"durable, just started", Rules{Durable: true}, []meeting{{5 * time.Second, master("a", "d", 0)}}, 0},
		{"durable, restarted", Rules{Durable: true}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("b", "e", 0)},
		}, 0},
		{"durable, restarted without its append-only file", Rules{Durable: true}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, node.Peer{ID: 1, RunID: "b", ReplicationID: "e", Volatile: true}},
		}, 72 * time.Second},
		{"durable, data replaced in the same process", Rules{Durable: true}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("a", "e", month)},
		}, 72 * time.Second},
		{"durable, restarted, then data replaced", Rules{Durable: true}, []meeting{
			{0, master("a", "d", month)}, {time.Minute, master("b", "e", 0)}, {2 * time.Minute, master("b", "f", month)},
		}, 132 * time.Second},
		{"durable, former replica", Rules{Durable: true}, []meeting{{0, replica}, {time.Minute, master("a", "e", month)}}, 72 * time.Second},
		{"durable, former replica that restarted", Rules{Durable: true}, []meeting{{0, replica}, {time.Minute, master("b", "e", 0)}}, 72 * time.Second},

		{"unidentified", Rules{Anonymous: true}, []meeting{{0, node.Peer{}}}, 0},
		{"unidentified for a while", Rules{Anonymous: true}, []meeting{
			{0, master("a", "d", month)}, {time.Second, node.Peer{}}, {time.Minute, master("a", "d", month)},
		}, 12*time.Second - month},
		{"restarted while unidentified", Rules{Anonymous: true}, []meeting{
			{0, master("a", "d", month)}, {time.Second, node.Peer{}}, {time.Minute, master("b", "d", month)},
		}, 72 * time.Second},
		{"unidentified while in quarantine", Rules{Anonymous: true}, []meeting{
			{0, master("a", "d", 0)}, {time.Second, node.Peer{}},
		}, 12 * time.Second},
		{"rejected, then identified", Rules{}, []meeting{{0, node.Peer{}}, {time.Minute, master("a", "d", month)}}, 72*time.Second - month},
		{"restarted, rejected for a while", Rules{}, []meeting{
			{0, master("a", "d", month)}, {time.Second, node.Peer{}}, {time.Minute, master("b", "e", month)},
		}, 72 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.cfg.MaxTTL = 10 * time.Second
			v := one(c.cfg)
			for _, m := range c.meet {
				v.admit(0, m.Peer, m.at)
			}
			now := c.meet[len(c.meet)-1].at
			if why := v.quarantined(0, c.want, now); why != nil {
				t.Errorf("a round that begins at %v does not count: %v", c.want, why)
			}
			if c.want <= 0 {
				return
			}
			why := v.quarantined(0, c.want-1, now)
			if why == nil {
				t.Fatalf("a round that begins just before %v counts", c.want)
			}
			if left := max(c.want-now, time.Millisecond); why.For != left || why.MaxTTL != 10*time.Second {
				t.Errorf("%+v, want %v more", why, left)
			}
		})
	}
}

// The quarantine must end before the round starts, not just before the reply
// arrives.
func TestQuarantineAppliesAtRoundStart(t *testing.T) {
	v := one(Rules{MaxTTL: 10 * time.Second})
	v.admit(0, master("a", "d", 0), 0)
	why := v.quarantined(0, 12*time.Second-1, 13*time.Second)
	if why == nil {
		t.Fatal("a late reply counted for a round that started during the quarantine")
	}
	if why.For <= 0 {
		t.Errorf("For = %v, want > 0", why.For)
	}
}

func TestQuarantineErrorReportsDurationAndCause(t *testing.T) {
	for want, c := range map[string]struct {
		meet []node.Peer
		at   time.Duration
	}{
		"quarantined for 9s more: restarted 3s ago, MaxTTL 10s":              {[]node.Peer{master("a", "d", 3*time.Second)}, 0},
		"quarantined for 12s more: restarted 1ms ago, MaxTTL 10s":            {[]node.Peer{master("a", "d", month), master("b", "e", 0)}, time.Millisecond},
		"quarantined for 500ms more: restarted 12s ago, MaxTTL 10s":          {[]node.Peer{master("a", "d", 0)}, 11500 * time.Millisecond},
		"quarantined for 12s more: had its data replaced 0s ago, MaxTTL 10s": {[]node.Peer{master("a", "d", month), master("a", "e", month)}, 0},
		"quarantined for 10s more: became a voter 2s ago, MaxTTL 10s":        {[]node.Peer{{RunID: "a", Replica: true}, master("a", "d", month)}, 2 * time.Second},
	} {
		v := one(Rules{MaxTTL: 10 * time.Second})
		for _, p := range c.meet {
			v.admit(0, p, 0)
		}
		if why := v.quarantined(0, 0, c.at); why == nil || why.Error() != want+" (this ends by itself)" {
			t.Errorf("got %v, want %s", why, want)
		}
	}
}

func TestAdmitRejectsIneligibleNodes(t *testing.T) {
	for _, c := range []struct {
		name      string
		peer      node.Peer
		why       string // substring of the error; empty if the node may vote
		anonymous string // the same with AllowUnidentified
	}{
		{"master", master("a", "d", 0), "", ""},
		{"replica", node.Peer{RunID: "a", Replica: true}, "it is a replica", "it is a replica"},
		{"only member of a cluster", node.Peer{RunID: "a", ClusterNodes: 1}, "", ""},
		{"one of two", node.Peer{RunID: "a", ClusterNodes: 2}, "one of 2 nodes of a cluster", "one of 2 nodes of a cluster"},
		{"one of six", node.Peer{RunID: "a", ClusterNodes: 6}, "one of 6 nodes of a cluster", "one of 6 nodes of a cluster"},
		{"replica in a cluster", node.Peer{RunID: "a", Replica: true, ClusterNodes: 6}, "it is a replica", "it is a replica"},
		{"unidentified", node.Peer{ID: 7}, "INFO", ""},
		{"unknown cluster size", node.Peer{RunID: "a", ClusterNodes: -1}, "CLUSTER INFO", ""},
		{"unidentified replica", node.Peer{Replica: true}, "it is a replica", "it is a replica"},
	} {
		for allowed, want := range map[bool]string{false: c.why, true: c.anonymous} {
			err := one(Rules{MaxTTL: time.Second, Anonymous: allowed}).admit(0, c.peer, 0)
			switch {
			case want == "" && err != nil:
				t.Errorf("%s, AllowUnidentified %v: %v", c.name, allowed, err)
			case want != "" && (!errors.Is(err, ErrNoVoter) || !strings.Contains(err.Error(), want)):
				t.Errorf("%s, AllowUnidentified %v: got %v, want %q", c.name, allowed, err, want)
			case !allowed && want != "" && c.anonymous == "" && !strings.Contains(err.Error(), "Config.AllowUnidentified"):
				t.Errorf("%s: got %v, want a mention of Config.AllowUnidentified", c.name, err)
			}
		}
	}
}

// A server process has one vote, regardless of its number of addresses and of
// reconnections.
func TestServerProcessHasOneVote(t *testing.T) {
	type claim struct {
		node int
		run  string
		want int // node that votes for the process; equals node if the claim succeeds
	}
	for name, claims := range map[string][]claim{
		"three processes":                     {{0, "a", 0}, {1, "b", 1}, {2, "c", 2}},
		"reconnected":                         {{0, "a", 0}, {1, "b", 1}, {0, "a", 0}, {1, "b", 1}},
		"a second address":                    {{0, "a", 0}, {1, "a", 0}, {1, "a", 0}, {2, "c", 2}},
		"second address connects first":       {{1, "a", 1}, {0, "a", 1}, {2, "c", 2}, {0, "a", 1}},
		"three addresses":                     {{0, "a", 0}, {1, "a", 0}, {2, "a", 0}},
		"restarted":                           {{0, "a", 0}, {0, "b", 0}, {1, "a", 1}},
		"first address reaches a new process": {{0, "a", 0}, {1, "a", 0}, {0, "b", 0}, {1, "b", 0}, {1, "a", 1}},
		// A rejected node drops its previous claim, which lets the other node
		// take it.
		"swapped": {{0, "a", 0}, {1, "b", 1}, {0, "b", 1}, {1, "a", 1}, {0, "b", 0}},
		"rotated": {{0, "a", 0}, {1, "b", 1}, {2, "c", 2}, {0, "b", 1}, {1, "c", 2}, {2, "a", 2}, {1, "c", 1}, {0, "b", 0}},
	} {
		t.Run(name, func(t *testing.T) {
			names := []string{"n0", "n1", "n2"}
			v := NewVoters(names, Rules{MaxTTL: time.Second}, clock.Instant{})
			for i, c := range claims {
				err := v.admit(c.node, master(c.run, "", month), 0)
				if c.want == c.node && err != nil || c.want != c.node && (err == nil || !strings.Contains(err.Error(), names[c.want])) {
					t.Errorf("claim %d, node %d as %s: %v, want node %d", i+1, c.node, c.run, err, c.want)
				}
				seen := map[string]bool{}
				for _, n := range v.nodes {
					if n.votingRunID != "" && seen[n.votingRunID] {
						t.Fatalf("after claim %d two nodes are %s: %+v", i+1, n.votingRunID, v.nodes)
					}
					seen[n.votingRunID] = true
				}
			}
		})
	}
}

// When an address starts to point to a replica, another address can claim its
// previous server.
func TestBarredNodeReleasesServerClaim(t *testing.T) {
	v := NewVoters([]string{"x", "y"}, Rules{MaxTTL: time.Second}, clock.Instant{})
	if err := v.admit(0, master("a", "", month), 0); err != nil {
		t.Fatal(err)
	}
	replica := master("b", "", month)
	replica.Replica = true
	if err := v.admit(0, replica, 0); err == nil {
		t.Fatal("a replica was admitted")
	}
	if err := v.admit(1, master("a", "", month), 0); err != nil {
		t.Errorf("admitting the server's other address: got %v, want nil", err)
	}
}

func TestUnidentifiedNodeIsQuarantinedAfterBeingAReplica(t *testing.T) {
	v := one(Rules{MaxTTL: time.Second, Anonymous: true})
	if v.admit(0, node.Peer{Replica: true}, 0) == nil || v.admit(0, node.Peer{}, time.Hour) != nil {
		t.Fatal("want the replica barred and the master admitted")
	}
	if q := v.quarantined(0, time.Hour, time.Hour); q == nil || q.Cause != node.CauseNewVoter {
		t.Errorf("got %v, want a quarantine for a new voter", q)
	}
}

// A client that starts later may see an uptime of years, and count the node at once.
func TestMissingKeyCountsAfterRestartBehindProxy(t *testing.T) {
	for _, proxied := range []bool{false, true} {
		v := one(Rules{MaxTTL: time.Second})
		for _, run := range []string{"a", "b"} {
			v.admit(0, node.Peer{RunID: run, Uptime: time.Hour, Proxied: proxied}, 0)
		}
		if q := v.ExcusingQuarantine(0, v.born, v.born); (q == nil) != proxied {
			t.Errorf("proxied %v: got %v", proxied, q)
		}
	}
}

package protocol

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/optional"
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

func TestNeedsMarker(t *testing.T) {
	identified, unidentified := node.Peer{RunID: "a"}, node.Peer{}
	for _, test := range []struct {
		rules Rules
		peer  node.Peer
		want  bool
	}{
		{Rules{}, identified, true},
		{Rules{}, unidentified, true},
		{Rules{Durable: true}, identified, true},
		{Rules{Anonymous: true}, identified, true},
		{Rules{Anonymous: true}, node.Peer{RunID: "0", Proxied: true}, true},
		{Rules{Anonymous: true}, unidentified, false},
		{Rules{Anonymous: true}, node.Peer{Failover: true}, true},
		{Rules{Anonymous: true, Strict: true}, unidentified, true},
		{Rules{BestEffort: true}, identified, false},
		{Rules{BestEffort: true}, node.Peer{Failover: true}, false},
	} {
		if got := test.rules.NeedsMarker(test.peer); got != test.want {
			t.Errorf("%+v, %+v: got %t", test.rules, test.peer, got)
		}
	}
}

// instant returns the time d after the creation of the Voters in these tests.
func instant(d time.Duration) clock.Instant {
	var now time.Time
	c := clock.NewSkewedOn(func() time.Time { return now }, 1)
	now = now.Add(d)
	return c.Now()
}

// admit calls Admit for a server without traits.
func (v *Voters) admit(i int, p node.Peer, at time.Duration) error {
	return v.Admit(i, p, optional.Traits{}, instant(at))
}

// A loneNode is a client's Voters for a single node, and that node's marker. The marker survives
// every change of the server, as it can in a snapshot.
type loneNode struct {
	*Voters
	marker  node.Marker
	written time.Duration
}

// one returns a node without a marker.
func one(r Rules) *loneNode { return &loneNode{Voters: NewVoters([]string{"n"}, r, instant(0))} }

// provision gives the node a marker for p that imposes no quarantine.
func (n *loneNode) provision(p node.Peer) { n.marker = newMarker(p, 0, 1) }

// connect makes a handshake with the server p, as a Locker does.
func (n *loneNode) connect(p node.Peer, at time.Duration) error {
	if err := n.admit(0, p, at); err != nil || !n.rules.NeedsMarker(p) {
		return err
	}
	first := node.Marker{Value: n.marker.Value, TTL: n.marker.TTL - (at - n.written).Milliseconds()}
	found := first
	next, err := n.PlanMarker(0, p, first)
	if next.Value != "" {
		found, n.marker, n.written = next, next, at
	}
	n.AcceptMarker(0, p, first, found, n.BeginProbe(0, instant(at)), instant(at))
	return err
}

// master returns the Peer of a standalone master.
func master(run, data string, uptime time.Duration) node.Peer {
	return node.Peer{ID: 1, RunID: run, ReplicationID: data, Uptime: uptime}
}

const month = 30 * 24 * time.Hour

// Times are relative to the creation of the Voters. A quarantine lasts 12 s.
func TestQuarantineEndTime(t *testing.T) {
	type meeting struct {
		at time.Duration
		node.Peer
	}
	const s, m = time.Second, time.Minute
	var (
		a, b     = master("a", "", month), master("b", "", 0)
		promoted = master("a", "d", month)
		replica  = node.Peer{ID: 1, RunID: "a", Uptime: month, Replica: true}
		member   = node.Peer{ID: 1, RunID: "a", Uptime: month, ClusterNodes: 3}
		alone    = node.Peer{ID: 1, RunID: "a", Uptime: month, ClusterNodes: 1}
		evicting = node.Peer{ID: 1, RunID: "a", Uptime: month, Eviction: "allkeys-lru"}
		none     node.Peer

		durable, anonymous = Rules{Durable: true}, Rules{Anonymous: true}
	)
	for _, c := range []struct {
		name   string
		cfg    Rules
		marked node.Peer // the server for which the node has a marker at first
		meet   []meeting
		want   time.Duration // grants count in rounds that start at or after this time
	}{
		{"first use, long uptime", Rules{}, none, []meeting{{5 * s, a}}, 17 * s},
		{"first use, just started", Rules{}, none, []meeting{{5 * s, b}}, 17 * s},
		{"first use, negative uptime", Rules{}, none, []meeting{{5 * s, master("a", "", -m)}}, 17 * s},
		{"first use, reconnected", Rules{}, none, []meeting{{0, a}, {4 * s, a}}, 12 * s},
		{"provisioned, just started", Rules{}, b, []meeting{{5 * s, b}}, 0},
		{"restarted before the first contact", Rules{}, a, []meeting{{5 * s, b}}, 17 * s},
		{"restarted", Rules{}, a, []meeting{{0, a}, {m, b}}, 72 * s},
		{"restarted, same data", Rules{}, promoted, []meeting{{0, promoted}, {m, master("b", "d", 0)}}, 72 * s},
		{"restarted, reports a long uptime", Rules{}, a, []meeting{{0, a}, {m, master("b", "", month)}}, 72 * s},
		{"restarted twice", Rules{}, a, []meeting{{0, a}, {m, b}, {65 * s, master("c", "", 0)}}, 77 * s},
		{"restarted, reconnected", Rules{}, a, []meeting{{0, a}, {m, b}, {65 * s, master("b", "", month)}}, 72 * s},
		{"restarted, earlier run_id returns", Rules{}, a, []meeting{{0, a}, {m, b}, {65 * s, a}}, 77 * s},
		{"data replaced in the same process", Rules{}, promoted, []meeting{{0, promoted}, {m, master("a", "e", month)}}, 72 * s},
		{"never replicated", Rules{}, a, []meeting{{0, a}, {m, a}}, 0},
		{"first replication ID", Rules{}, a, []meeting{{0, a}, {m, promoted}}, 72 * s},
		{"replication ID cleared", Rules{}, promoted, []meeting{{0, promoted}, {m, a}}, 0},
		{"replication ID cleared, then set", Rules{}, promoted, []meeting{{0, promoted}, {m, a}, {2 * m, master("a", "e", month)}}, 132 * s},
		{"replica, then master", Rules{}, a, []meeting{{0, replica}, {m, promoted}}, 72 * s},
		{"replica, then master with the same data", Rules{}, a, []meeting{{0, replica}, {m, a}}, 72 * s},
		{"master, replica, master", Rules{}, a, []meeting{{0, a}, {s, replica}, {m, a}}, 72 * s},
		{"former replica, reconnected", Rules{}, a, []meeting{{0, replica}, {m, a}, {2 * m, a}}, 72 * s},
		{"evicting for a while", Rules{}, a, []meeting{{0, a}, {s, evicting}, {m, a}}, 72 * s},
		{"cluster of three, then of one", Rules{}, a, []meeting{{0, member}, {m, alone}}, 72 * s},
		{"cluster of one", Rules{}, a, []meeting{{0, alone}}, 0},

		{"durable, first use", durable, none, []meeting{{5 * s, a}}, 17 * s},
		{"durable, just started", durable, a, []meeting{{5 * s, b}}, 0},
		{"durable, restarted", durable, a, []meeting{{0, a}, {m, b}}, 0},
		{"durable, restarted without its append-only file", durable, a, []meeting{{0, a}, {m, node.Peer{ID: 1, RunID: "b", Volatile: true}}}, 72 * s},
		{"durable, data replaced in the same process", durable, a, []meeting{{0, a}, {m, promoted}}, 72 * s},
		{"durable, restarted, then data replaced", durable, a, []meeting{{0, a}, {m, b}, {2 * m, master("b", "f", month)}}, 132 * s},
		{"durable, former replica", durable, a, []meeting{{0, replica}, {m, a}}, 72 * s},
		{"durable, former replica that restarted", durable, a, []meeting{{0, replica}, {m, b}}, 72 * s},

		{"unidentified", anonymous, none, []meeting{{0, none}}, 0},
		{"unidentified, Strict", Rules{Anonymous: true, Strict: true}, none, []meeting{{0, none}}, 12 * s},
		{"unidentified for a while", anonymous, a, []meeting{{0, a}, {s, none}, {m, a}}, 0},
		{"restarted while unidentified", anonymous, a, []meeting{{0, a}, {s, none}, {m, master("b", "", month)}}, 72 * s},
		{"unidentified while in quarantine", anonymous, none, []meeting{{0, a}, {s, none}}, 12 * s},
		{"rejected, then identified", Rules{}, a, []meeting{{0, none}, {m, a}}, 0},
		{"restarted, rejected for a while", Rules{}, a, []meeting{{0, a}, {s, none}, {m, master("b", "", month)}}, 72 * s},

		{"BestEffort", Rules{BestEffort: true}, none, []meeting{{0, a}, {s, replica}, {m, b}}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.cfg.MaxTTL = 10 * time.Second
			v := one(c.cfg)
			if c.marked != none {
				v.provision(c.marked)
			}
			for _, m := range c.meet {
				v.connect(m.Peer, m.at)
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
	v.connect(master("a", "d", 0), 0)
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
		"quarantined for 12s more: restarted 3s ago, MaxTTL 10s":      {[]node.Peer{master("b", "", 3*time.Second)}, 0},
		"quarantined for 12s more: restarted 1ms ago, MaxTTL 10s":     {[]node.Peer{master("a", "", month), master("b", "", 0)}, time.Millisecond},
		"quarantined for 500ms more: restarted 12s ago, MaxTTL 10s":   {[]node.Peer{master("b", "", 0)}, 11500 * time.Millisecond},
		"quarantined for 12s more: lost its data 0s ago, MaxTTL 10s":  {[]node.Peer{master("a", "", month), master("a", "e", month)}, 0},
		"quarantined for 10s more: became a voter 2s ago, MaxTTL 10s": {[]node.Peer{{RunID: "a", Replica: true}, master("a", "", month)}, 2 * time.Second},
	} {
		v := one(Rules{MaxTTL: 10 * time.Second})
		v.provision(master("a", "", month))
		for _, p := range c.meet {
			v.connect(p, 0)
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
		{"unknown cluster size", node.Peer{RunID: "a", ClusterNodes: -1}, "CLUSTER INFO", "put a hash tag"},
		{"unidentified replica", node.Peer{Replica: true}, "it is a replica", "it is a replica"},
	} {
		for allowed, want := range map[bool]string{false: c.why, true: c.anonymous} {
			err := one(Rules{MaxTTL: time.Second, Anonymous: allowed}).admit(0, c.peer, 0)
			switch {
			case want == "" && err != nil:
				t.Errorf("%s, AllowUnidentified %v: %v", c.name, allowed, err)
			case want != "" && (!errors.Is(err, ErrNoVoter) || !strings.Contains(err.Error(), want)):
				t.Errorf("%s, AllowUnidentified %v: got %v, want %q", c.name, allowed, err, want)
			case !allowed && want != "" && c.anonymous != want && !strings.Contains(err.Error(), "Config.AllowUnidentified"):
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
			v := NewVoters(names, Rules{MaxTTL: time.Second}, instant(0))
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
	v := NewVoters([]string{"x", "y"}, Rules{MaxTTL: time.Second}, instant(0))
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

// A client that starts later, or has other settings, may count the node at once.
func TestMissingKeyIsExcusedOnlyByRestartThatAllClientsSee(t *testing.T) {
	for name, test := range map[string]struct {
		rules            Rules
		proxied, excused bool
	}{
		"default":           {excused: true},
		"DurableNodes":      {rules: Rules{Durable: true}},
		"AllowUnidentified": {rules: Rules{Anonymous: true}},
		"behind a proxy":    {rules: Rules{Anonymous: true, OneSlot: true}, proxied: true},
	} {
		test.rules.MaxTTL = time.Second
		v := one(test.rules)
		for _, run := range []string{"a", "b"} {
			if err := v.connect(node.Peer{RunID: run, Volatile: true, Proxied: test.proxied}, 0); err != nil {
				t.Fatal(err)
			}
		}
		if q := v.ExcusingQuarantine(0, v.born, v.born); (q != nil) != test.excused {
			t.Errorf("%s: got %v", name, q)
		}
	}
}

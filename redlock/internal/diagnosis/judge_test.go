package diagnosis

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// defaultRules applies unless a test overrides it.
var defaultRules = Rules{Rules: protocol.Rules{MaxTTL: 30 * time.Second, KeyPrefix: "lock:"}, NodeTimeout: 50 * time.Millisecond}

// goodNodes returns the answers of n healthy, durable nodes with old markers.
func goodNodes(n int) (answers []Answer) {
	for i := range n {
		answers = append(answers, Answer{Node: fmt.Sprint("n", i+1), Facts: &node.Facts{
			Server: "redis", Version: "7.0.15", RedisVersion: "7.0.15", RunID: fmt.Sprint("run id of ", i+1), Role: "master", UptimeS: 3600,
			MaxMemory: 1 << 30, MaxMemoryPolicy: "noeviction",
			Persistence: node.Persistence{AppendOnly: "yes", AppendFsync: "always", NoFsyncOnRewrite: "no", Save: "no", LastSave: "ok"},
			RoundTripMS: 0.2,
			Clock:       &node.ClockFacts{WithinMS: 0.1},
		}})
		answers[i].Marker = markerOf(answers[i], 3600, n)
	}
	return answers
}

// restart gives a the marker that a client wrote when the node restarted, age seconds ago.
func restart(a *Answer, age int64) { a.Facts.UptimeS, a.Marker = age, markerOf(*a, age, 3) }

// metBefore makes a the answer of a node that the Locker has accepted as another process.
func metBefore(a *Answer) {
	a.Met, a.Run, a.MarkerID = true, "old", protocol.MarkerID(a.Marker)
	a.Marker = markerOf(Answer{Facts: &node.Facts{RunID: a.Run}}, 3600, 3)
}

// judgeFacts calls Judge after giving each answer the Peer and Traits that its facts imply.
func judgeFacts(answers []Answer, r Rules) *audit.Report {
	for i, a := range answers {
		if f := a.Facts; f != nil {
			answers[i].Peer, answers[i].Connected = peerOf(f), judgedAt
			answers[i].Traits.NeedsReplicas = f.NeedsReplicas
			answers[i].Traits.WritesAlone = f.Discovery == "sentinel" || f.ClusterShards == 1 && f.ClusterNodes > 1
		}
	}
	return Judge(answers, r)
}

func peerOf(f *node.Facts) node.Peer {
	p := node.Peer{
		RunID: f.RunID, Uptime: time.Duration(f.UptimeS) * time.Second, Replica: f.Role != "" && f.Role != "master", ClusterNodes: f.ClusterNodes,
		ReplicationID: f.ReplicationID, Volatile: f.Persistence.AppendOnly == "no", Failover: f.Discovery != "", Version: f.RedisVersion,
		Slot: f.Slot,
	}
	if f.MaxMemory > 0 && f.MaxMemoryPolicy != "noeviction" {
		p.Eviction = f.MaxMemoryPolicy
	}
	if f.Clock != nil {
		p.Time = judgedAt.Wall().Add(fromMillis(f.Clock.AheadMS - f.Clock.WithinMS))
	}
	if f.Cluster && f.ClusterNodes < 1 {
		p.ClusterNodes = -1
	}
	return p
}

// durableNote is the finding that goodNodes produces under defaultRules.
// wantFindings ignores it.
const durableNote = "note : all nodes keep their keys across restarts, provided that their settings are saved (CONFIG REWRITE): set Config.DurableNodes on all clients to skip the quarantine after a restart"

func TestJudgeReportsFindings(t *testing.T) {
	refused := os.NewSyscallError("connect", syscall.ECONNREFUSED)
	for name, test := range map[string]struct {
		change func(a []Answer, r *Rules)
		voters string   // numbers of the nodes that may vote
		want   []string // prefixes of "severity node: text", most severe first
	}{
		"healthy": {func([]Answer, *Rules) {}, "123", nil},

		// Voting eligibility.
		"connection refused": {func(a []Answer, _ *Rules) { a[1].Facts, a[1].Err = nil, refused }, "13", []string{
			"problem n2: does not answer: connect: connection refused: check that the node is running and listens on this port",
		}},
		"unrecognized error": {func(a []Answer, _ *Rules) { a[1].Facts, a[1].Err = nil, errors.New("the tunnel is gone") }, "13", []string{
			"problem n2: does not answer: the tunnel is gone",
		}},
		"password required": {func(a []Answer, _ *Rules) {
			a[1].Facts, a[1].Err = nil, rediserr.Error("NOAUTH Authentication required.")
		}, "13", []string{
			"problem n2: rejects this client: NOAUTH Authentication required.: configure the node's password",
		}},
		"sentinel": {func(a []Answer, _ *Rules) { a[1].Facts.Role = "sentinel" }, "13", []string{"problem n2: is a sentinel: use a redis+sentinel:// URL, or the address of an independent master"}},
		"replica": {func(a []Answer, _ *Rules) { a[1].Facts.Role = "replica" }, "13", []string{
			"problem n2: is a replica: replace it with an independent master",
		}},
		"replica without persistence": {func(a []Answer, _ *Rules) {
			a[1].Facts.Role, a[1].Facts.Persistence = "replica", node.Persistence{AppendOnly: "no"}
		}, "13", []string{"problem n2: is a replica"}},
		"unknown role":   {func(a []Answer, _ *Rules) { a[1].Facts.Role = "" }, "123", nil},
		"cluster of one": {func(a []Answer, _ *Rules) { a[1].Facts.Cluster, a[1].Facts.ClusterNodes = true, 1 }, "123", nil},
		"cluster of six": {func(a []Answer, _ *Rules) { a[1].Facts.Cluster, a[1].Facts.ClusterNodes = true, 6 }, "13", []string{"problem n2: is one of 6 nodes of a cluster: use a redis+cluster:// URL with shards=3, or a cluster client with Open or FromShards"}},
		"unknown cluster size": {func(a []Answer, _ *Rules) { a[1].Facts.Cluster = true }, "13", []string{
			"problem n2: is in cluster mode but does not report the cluster size: ACL SETUSER … +cluster|info",
		}},
		"unknown cluster size, AllowUnidentified": {func(a []Answer, r *Rules) { a[1].Facts.Cluster, r.Anonymous = true, true }, "13", []string{
			"problem n2: is not a voter: it may spread keys over several shards, and its marker key covers only one: put a hash tag",
		}},
		"two names, one server": {func(a []Answer, _ *Rules) { a[2].Facts.RunID = a[0].Facts.RunID }, "12", []string{
			"problem n3: is the same server as n1: replace one of the two addresses",
		}},
		"two names, one server, second name admitted first": {func(a []Answer, _ *Rules) {
			a[2].Facts.RunID, a[2].Marker = a[0].Facts.RunID, a[0].Marker
			a[0].Met, a[0].Barred, a[0].Standing = true, true, errors.New("not a voter: it is n3")
			a[2].Met = true
		}, "23", []string{
			"problem n1: is the same server as n3: replace one of the two addresses",
		}},
		"three names, one server": {func(a []Answer, _ *Rules) { a[1].Facts.RunID, a[2].Facts.RunID = a[0].Facts.RunID, a[0].Facts.RunID }, "1", []string{
			"problem n2: is the same server as n1",
			"problem n3: is the same server as n1",
			"problem : 1 of 3 nodes may vote and 2 are needed: no lock can be acquired",
		}},
		"INFO refused": {func(a []Answer, _ *Rules) {
			a[1].Facts.RunID, a[1].Facts.Refused, a[1].Facts.RefusedInfo = "", []string{"info"}, "NOPERM no"
		}, "13", []string{
			"problem n2: does not report its identity (INFO: NOPERM no): ACL SETUSER … +info; without that, a restart or eviction may go unnoticed",
		}},
		"INFO without run_id": {func(a []Answer, _ *Rules) { a[1].Facts.RunID = "" }, "13", []string{
			"problem n2: does not report its identity (INFO has no run_id): bypass any proxy that filters INFO",
		}},
		"INFO refused, AllowUnidentified": {func(a []Answer, r *Rules) {
			a[1].Facts.RunID, a[1].Facts.Refused, a[1].Facts.RefusedInfo, r.Anonymous = "", []string{"info"}, "NOPERM no", true
		}, "123", []string{
			"warning n2: does not report its identity, but votes because Config.AllowUnidentified is set; restarts",
		}},
		"just restarted": {func(a []Answer, _ *Rules) { restart(&a[1], 31) }, "13", []string{
			"problem n2: is quarantined for 1s more: restarted 31s ago, MaxTTL 30s: wait; clients may still hold locks",
		}},
		"negative uptime":                {func(a []Answer, _ *Rules) { restart(&a[1], -5) }, "13", []string{"problem n2: is quarantined for 32s more: "}},
		"restarted just long enough ago": {func(a []Answer, _ *Rules) { restart(&a[1], 32) }, "123", nil},
		"low uptime, already admitted":   {func(a []Answer, _ *Rules) { restart(&a[1], 1); a[1].Met = true }, "123", nil},
		"quarantined by the Locker": {func(a []Answer, _ *Rules) {
			a[1].Met, a[1].Standing = true, fmt.Errorf("wrapped: %w", &node.QuarantineError{For: 2500 * time.Millisecond, Why: "lost its data 29s ago", MaxTTL: 30 * time.Second})
		}, "13", []string{
			"problem n2: is quarantined for 3s more: lost its data 29s ago, MaxTTL 30s: wait",
		}},
		"restart seen only by the audit": {func(a []Answer, _ *Rules) { metBefore(&a[1]) }, "13", []string{
			"problem n2: is quarantined for 32s more: restarted since it was last contacted, MaxTTL 30s",
		}},
		"durable: restart seen only by the audit": {func(a []Answer, r *Rules) {
			metBefore(&a[1])
			r.Durable = true
		}, "123", nil},
		"reachable, but Locker disconnected": {func(a []Answer, _ *Rules) { a[1].Met, a[1].Standing = true, errors.New("not connected: reset") }, "13", []string{
			"problem n2: is not connected: reset: audit again shortly",
		}},
		"reachable, but lane stalled": {func(a []Answer, _ *Rules) {
			a[1].Met, a[1].Hung, a[1].Standing = true, true, errors.New("stopped responding; requests are suspended until it replies")
		}, "13", []string{
			"problem n2: stopped responding; requests are suspended until it replies: audit again shortly",
		}},
		"loading": {func(a []Answer, _ *Rules) { a[1].Facts.Loading = true }, "13", []string{"problem n2: is loading its data: wait"}},
		"read-only": {func(a []Answer, _ *Rules) { a[1].Facts.RefusedWrites = "MISCONF no space" }, "13", []string{
			"problem n2: rejects writes (MISCONF no space): check the node's log",
		}},
		"read-only and quarantined": {func(a []Answer, _ *Rules) { restart(&a[1], 1); a[1].Facts.RefusedWrites = "MISCONF no space" }, "13", []string{
			"problem n2: rejects writes",
		}},
		"TakeOver fails": {func(a []Answer, _ *Rules) { a[1].Facts.RefusedScripts = map[string]string{"swap": "ERR syntax error"} }, "123", []string{
			"warning n2: cannot run the script of Locker.TakeOver (ERR syntax error)",
		}},
		"no quorum": {func(a []Answer, _ *Rules) { a[1].Facts.Role, a[2].Facts, a[2].Err = "replica", nil, refused }, "1", []string{
			"problem n2: is a replica",
			"problem n3: does not answer",
			"problem : 1 of 3 nodes may vote and 2 are needed: no lock can be acquired",
		}},

		// Permissions.
		"SET and DEL denied": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"del", "set"} }, "13", []string{
			"problem n2: does not allow this user to run set, del: ACL SETUSER … +set +del",
		}},
		"EVAL unknown": {func(a []Answer, _ *Rules) {
			a[1].Facts.Refused, a[1].Facts.Unknown = []string{"mget", "eval"}, []string{"eval"}
		}, "13", []string{
			"problem n2: does not allow this user to run mget, eval: ACL SETUSER … +mget; to enable EVAL, remove rename-command from",
		}},
		"MGET denied": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"mget"} }, "13", []string{
			"problem n2: does not allow this user to run mget: ACL SETUSER … +mget",
		}},
		"MGET denied, no marker needed": {func(a []Answer, r *Rules) {
			a[1].Facts.RunID, a[1].Facts.Refused, r.Anonymous = "", []string{"mget"}, true
		}, "123", []string{
			"problem n2: does not allow this user to run mget, which the lock needs: ACL SETUSER … +mget",
			"warning n2: does not report its identity, but votes because",
		}},
		"PING denied": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"ping"} }, "123", nil},
		"PING and INFO denied": {func(a []Answer, r *Rules) {
			a[1].Facts.RunID, a[1].Facts.Refused, r.Anonymous = "", []string{"info", "ping"}, true
		}, "123", []string{
			"problem n2: does not allow this user to run ping, which the lock needs: ACL SETUSER … +ping",
			"warning n2: does not report its identity, but votes because",
		}},
		"EXISTS and TIME denied": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"exists", "time"} }, "123", []string{
			"note n2: does not allow this user to run time, so its clock cannot be checked: ACL SETUSER … +time",
		}},
		"fenced: EXISTS and TIME denied": {func(a []Answer, r *Rules) { a[1].Facts.Refused, r.Fenced = []string{"exists", "time"}, true }, "13", []string{
			"problem n2: does not allow this user to run exists, time: ACL SETUSER … +exists +time",
		}},
		"fenced: PEXPIRE denied": {func(a []Answer, r *Rules) { a[1].Facts.Refused, r.Fenced = []string{"pexpire"}, true }, "123", []string{
			"problem n2: does not allow this user to run pexpire, which the lock needs",
		}},
		"CLIENT ID and CLIENT KILL denied": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"client|id", "client|kill"} }, "123", []string{
			"note n2: does not allow this user to run client|id, so dropped connections cause extra cleanup traffic: ACL SETUSER … +client|id",
			"note n2: does not allow this user to run client|kill, so",
		}},
		"key denied with KeyPrefix": {func(a []Answer, _ *Rules) { a[1].Facts.RefusedKey = "NOPERM key" }, "13", []string{
			"problem n2: denies this user access to the lock keys (NOPERM key): permit all keys",
		}},
		"key denied without KeyPrefix": {func(a []Answer, r *Rules) { a[1].Facts.RefusedKey, r.KeyPrefix = "NOPERM key", "" }, "123", []string{
			"warning n2: restricts this user to certain keys (NOPERM key): set Config.KeyPrefix",
		}},

		// Eviction and persistence.
		"evicting": {func(a []Answer, _ *Rules) { a[1].Facts.MaxMemory, a[1].Facts.MaxMemoryPolicy = 100<<20, "volatile-ttl" }, "13", []string{
			"problem n2: is not a voter: it can evict locks (maxmemory-policy volatile-ttl): use a separate small server",
		}},
		"a policy without a limit": {func(a []Answer, _ *Rules) { a[1].Facts.MaxMemory, a[1].Facts.MaxMemoryPolicy = 0, "allkeys-lru" }, "123", nil},
		"a limit without a policy": {func(a []Answer, _ *Rules) { a[1].Facts.MaxMemory = 1 << 30 }, "123", nil},
		"no limit, fenced": {func(a []Answer, r *Rules) { a[1].Facts.MaxMemory, r.Fenced = 0, true }, "123", []string{
			"note n2: has no memory limit, and each fenced key leaves a counter",
		}},
		"unknown limit, fenced":   {func(a []Answer, r *Rules) { a[1].Facts.MaxMemory, a[1].Facts.MaxMemoryPolicy, r.Fenced = 0, "", true }, "123", nil},
		"memory only":             {func(a []Answer, _ *Rules) { a[1].Facts.Persistence = node.Persistence{AppendOnly: "no"} }, "123", []string{"note n2: may lose locks on restart (appendonly is no), so it cannot vote for 32s after restarting"}},
		"synced every second":     {func(a []Answer, _ *Rules) { a[1].Facts.Persistence.AppendFsync = "everysec" }, "123", []string{"note n2: may lose locks on restart (appendfsync is everysec)"}},
		"unknown persistence":     {func(a []Answer, _ *Rules) { a[1].Facts.Persistence.AppendFsync = "" }, "123", []string{}},
		"durable: confirmed":      {func(_ []Answer, r *Rules) { r.Durable = true }, "123", []string{}},
		"durable: just restarted": {func(a []Answer, r *Rules) { metBefore(&a[1]); a[1].Met, a[1].Facts.UptimeS, r.Durable = false, 1, true }, "123", []string{}},
		"durable: memory only": {func(a []Answer, r *Rules) {
			a[1].Facts.Persistence.AppendOnly, r.Durable = "no", true
		}, "123", []string{"problem n2: can lose locks on restart (appendonly is no), but Config.DurableNodes is set: set"}},
		"durable: memory only, no CONFIG": {func(a []Answer, r *Rules) {
			a[1].Facts.Persistence, r.Durable = node.Persistence{AppendOnly: "no"}, true
		}, "123", []string{"problem n2: can lose locks on restart (appendonly is no), but Config.DurableNodes is set: unset"}},
		"durable: restarted without its file": {func(a []Answer, r *Rules) {
			metBefore(&a[1])
			a[1].Facts.Persistence.AppendOnly, r.Durable = "no", true
		}, "13", []string{"problem n2: is quarantined for 32s more: restarted since", "problem n2: can lose locks on restart"}},
		"durable: synced every second": {func(a []Answer, r *Rules) { a[1].Facts.Persistence.AppendFsync, r.Durable = "everysec", true }, "123", []string{"problem n2: can lose locks on restart (appendfsync is everysec)"}},
		"durable: no fsync on rewrite": {func(a []Answer, r *Rules) { a[1].Facts.Persistence.NoFsyncOnRewrite, r.Durable = "yes", true }, "123", []string{"problem n2: can lose locks on restart (no-appendfsync-on-rewrite is yes)"}},
		"durable: unknown persistence": {func(a []Answer, r *Rules) {
			a[1].Facts.Persistence, r.Durable = node.Persistence{AppendOnly: "yes"}, true
		}, "123", []string{"warning n2: may lose locks on restart (its configuration cannot be read), but Config.DurableNodes is set: unset DurableNodes or, if"}},
		"disk full": {func(a []Answer, _ *Rules) {
			p := &a[1].Facts.Persistence
			p.LastSave, p.LastAppend, p.LastRewrite = "err", "err", "err"
		}, "123", []string{
			"warning n2: could not finish its last snapshot: check its log",
			"warning n2: could not finish its last write to its append-only file",
			"warning n2: could not finish its last rewrite of its append-only file",
		}},

		// Versions, latency and clocks.
		"old":       {func(a []Answer, _ *Rules) { a[1].Facts.Version, a[1].Facts.RedisVersion = "5.0.14", "5.0.14" }, "123", []string{"problem n2: runs redis 5.0.14, which is not supported: upgrade to"}},
		"very old":  {func(a []Answer, _ *Rules) { a[1].Facts.Version, a[1].Facts.RedisVersion = "5.0.7", "5.0.7" }, "123", []string{"problem n2: runs redis 5.0.7, which"}},
		"Redis 6.0": {func(a []Answer, _ *Rules) { a[1].Facts.Version, a[1].Facts.RedisVersion = "6.0.16", "6.0.16" }, "123", nil},
		"not Redis": {func(a []Answer, _ *Rules) {
			a[1].Facts.Server, a[1].Facts.Version, a[1].Facts.RedisVersion = "valkey", "9.1.2", "7.2.4"
		}, "123", nil},
		"no version":       {func(a []Answer, _ *Rules) { a[1].Facts.RedisVersion = "" }, "123", nil},
		"high latency":     {func(a []Answer, _ *Rules) { a[1].Facts.RoundTripMS = 25.1 }, "123", []string{"warning n2: has a round-trip time of at least 25.1ms, more than half of Config.NodeTimeout (50ms), so many"}},
		"too far":          {func(a []Answer, _ *Rules) { a[1].Facts.RoundTripMS = 51 }, "13", []string{"problem n2: has a round-trip time of at least 51ms, so no reply arrives within"}},
		"latency at limit": {func(a []Answer, _ *Rules) { a[1].Facts.RoundTripMS = 25 }, "123", nil},
		"clock ahead": {func(a []Answer, _ *Rules) { a[1].Facts.Clock.AheadMS = 1200 }, "13", []string{
			"problem n2: is quarantined for 32s more: was 1.2s ahead of this machine's clock",
			"warning n2: has a clock that is 1.2s ahead of the others: synchronize it (ntpd, chrony); locks expire early",
		}},
		"clock behind, fenced": {func(a []Answer, r *Rules) { a[1].Facts.Clock.AheadMS, r.Fenced = -1200, true }, "123", []string{
			"warning n2: has a clock that is 1.2s behind the others: synchronize it (ntpd, chrony); after a node loses data",
		}},
		"clock possibly ahead":  {func(a []Answer, _ *Rules) { a[1].Facts.Clock = &node.ClockFacts{AheadMS: 600, WithinMS: 100} }, "123", nil},
		"clock certainly ahead": {func(a []Answer, _ *Rules) { a[1].Facts.Clock = &node.ClockFacts{AheadMS: 602, WithinMS: 101} }, "123", []string{"warning n2: has a clock that is 602ms ahead of the others"}},
		"one clock unknown":     {func(a []Answer, _ *Rules) { a[1].Facts.Clock = nil }, "123", nil},
		"this machine's clock": {func(a []Answer, _ *Rules) {
			for _, a := range a {
				a.Facts.Clock.AheadMS = -9000
			}
		}, "123", []string{"warning : this machine's clock is 9s ahead of the nodes' clocks: synchronize it"}},
		"this machine's clock is behind": {func(a []Answer, _ *Rules) {
			for _, a := range a {
				a.Facts.Clock.AheadMS = 9000
			}
		}, "", []string{
			"problem n1: is quarantined", "problem n2: is quarantined", "problem n3: is quarantined", "problem : 0 of 3 nodes may vote",
			"warning : this machine's clock is 9s behind the nodes' clocks: synchronize it",
		}},
		"all clocks unknown": {func(a []Answer, _ *Rules) {
			for _, a := range a {
				a.Facts.Clock = nil
			}
		}, "123", nil},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			test.change(a, &r)
			got := judgeFacts(a, r)
			wantFindings(t, got, test.want)
			wantNoBlameOfStrict(t, got, r)
			var voters string
			for i, n := range got.Nodes {
				if n.Votes {
					voters += fmt.Sprint(i + 1)
				}
				if n.Votes != (n.WhyNot == "") || n.Votes && n.QuarantinedS != 0 {
					t.Errorf("%+v", n)
				}
			}
			if voters != test.voters || got.Voters != len(voters) || got.Quorum != 2 || got.QuorumMayVote != (len(voters) > 1) {
				t.Errorf("nodes %s vote, want %s; %+v", voters, test.voters, got)
			}
		})
	}
}

// wantFindings checks that the findings other than durableNote have the wanted
// prefixes, in order.
func wantFindings(t *testing.T, r *audit.Report, want []string) {
	t.Helper()
	var got []string
	for _, f := range r.Findings {
		if text := fmt.Sprintf("%s %s: %s", f.Severity, f.Node, f.Text); text != durableNote {
			got = append(got, text)
		}
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

func wantNoBlameOfStrict(t *testing.T, report *audit.Report, r Rules) {
	t.Helper()
	if text := fmt.Sprint(report.Findings); !r.Strict && strings.Contains(text, "Strict") {
		t.Errorf("the findings mention Strict, which is not set: %s", text)
	}
}

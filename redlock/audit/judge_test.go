package audit

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// usual is what nodes are judged by in these tests, where nothing else is said.
var defaultRules = Rules{Rules: protocol.Rules{MaxTTL: 30 * time.Second}, NodeTimeout: 50 * time.Millisecond, Prefixed: true}

// goodNodes returns the answers of n healthy, durable nodes.
func goodNodes(n int) (answers []Answer) {
	for i := range n {
		answers = append(answers, Answer{Node: fmt.Sprint("n", i+1), Facts: &node.Facts{
			Server: "redis", Version: "7.0.15", RedisVersion: "7.0.15", RunID: fmt.Sprint("run id of ", i+1), Role: "master", UptimeS: 3600,
			MaxMemoryPolicy: "noeviction",
			Persistence:     node.Persistence{AppendOnly: "yes", AppendFsync: "always", NoFsyncOnRewrite: "no", Save: "no", LastSave: "ok"},
			RoundTripMS:     0.2,
			Clock:           &node.ClockFacts{WithinMS: 0.1},
		}})
	}
	return answers
}

// quiet is a set of three nodes about which one thing is to be said, which is
// left out of what a test wants: that they could be called durable.
const durableNote = "note : all nodes keep every key through a restart, if their configuration file says the same (CONFIG REWRITE): with Config.DurableNodes on all clients, a restart would cost no quarantine"

func TestFactsAreJudged(t *testing.T) {
	refused := os.NewSyscallError("connect", syscall.ECONNREFUSED)
	for name, test := range map[string]struct {
		change func(a []Answer, r *Rules)
		voters string   // by number
		want   []string // findings, the worst first, as severity node: how it begins
	}{
		"nothing": {func([]Answer, *Rules) {}, "123", nil},

		// Who may vote.
		"no answer": {func(a []Answer, _ *Rules) { a[1].Facts, a[1].Err = nil, refused }, "13", []string{
			"problem n2: does not answer: connect: connection refused: see whether it is up, and listens on this port",
		}},
		"an answer that nobody knows": {func(a []Answer, _ *Rules) { a[1].Facts, a[1].Err = nil, errors.New("the tunnel is gone") }, "13", []string{
			"problem n2: does not answer: the tunnel is gone",
		}},
		"wants a password": {func(a []Answer, _ *Rules) {
			a[1].Facts, a[1].Err = nil, rediserr.Error("NOAUTH Authentication required.")
		}, "13", []string{
			"problem n2: takes no work from this client: NOAUTH Authentication required.: give this client the node's password",
		}},
		"sentinel": {func(a []Answer, _ *Rules) { a[1].Facts.Role = "sentinel" }, "13", []string{"problem n2: is a sentinel: put a master in its place"}},
		"replica": {func(a []Answer, _ *Rules) { a[1].Facts.Role = "replica" }, "13", []string{
			"problem n2: is a replica: put a master of its own in its place",
		}},
		"replica that keeps nothing": {func(a []Answer, _ *Rules) {
			a[1].Facts.Role, a[1].Facts.Persistence = "replica", node.Persistence{AppendOnly: "no"}
		}, "13", []string{"problem n2: is a replica"}},
		"role not told":   {func(a []Answer, _ *Rules) { a[1].Facts.Role = "" }, "123", nil},
		"cluster of one":  {func(a []Answer, _ *Rules) { a[1].Facts.Cluster, a[1].Facts.ClusterNodes = true, 1 }, "123", nil},
		"cluster of more": {func(a []Answer, _ *Rules) { a[1].Facts.Cluster, a[1].Facts.ClusterNodes = true, 6 }, "13", []string{"problem n2: is one of 6 nodes of a cluster: put a server of its own"}},
		"cluster of nobody knows": {func(a []Answer, _ *Rules) { a[1].Facts.Cluster = true }, "13", []string{
			"problem n2: is in cluster mode, and does not say whether it is alone there: ACL SETUSER … +cluster|info",
		}},
		"cluster of nobody knows, which is allowed": {func(a []Answer, r *Rules) { a[1].Facts.Cluster, r.Anonymous = true, true }, "123", nil},
		"two names, one server": {func(a []Answer, _ *Rules) { a[2].Facts.RunID = a[0].Facts.RunID }, "12", []string{
			"problem n3: is the same server as n1: take one of the two off the list",
		}},
		"two names, one server, of which the second was met first": {func(a []Answer, _ *Rules) {
			a[2].Facts.RunID = a[0].Facts.RunID
			a[0].Met, a[0].Barred, a[0].Standing = true, true, errors.New("not a voter: it is n3")
			a[2].Met = true
		}, "23", []string{
			"problem n1: is the same server as n3: take one of the two off the list",
		}},
		"three names, one server": {func(a []Answer, _ *Rules) { a[1].Facts.RunID, a[2].Facts.RunID = a[0].Facts.RunID, a[0].Facts.RunID }, "1", []string{
			"problem n2: is the same server as n1",
			"problem n3: is the same server as n1",
			"problem : 1 of 3 nodes may vote and 2 are needed: nothing can be locked now",
		}},
		"INFO refused": {func(a []Answer, _ *Rules) {
			a[1].Facts.RunID, a[1].Facts.Refused, a[1].Facts.RefusedInfo = "", []string{"info"}, "NOPERM no"
		}, "13", []string{
			"problem n2: does not say what it is (INFO: NOPERM no): ACL SETUSER … +info; otherwise a restart that forgot every lock would go unnoticed",
		}},
		"INFO says little": {func(a []Answer, _ *Rules) { a[1].Facts.RunID = "" }, "13", []string{
			"problem n2: does not say what it is (INFO names no run_id, as behind a proxy): connect to the server itself",
		}},
		"INFO refused, which is allowed": {func(a []Answer, r *Rules) {
			a[1].Facts.RunID, a[1].Facts.Refused, a[1].Facts.RefusedInfo, r.Anonymous = "", []string{"info"}, "NOPERM no", true
		}, "123", []string{
			"warning n2: does not say what it is, and votes all the same, as Config.AllowUnidentified says: a restart",
		}},
		"just restarted": {func(a []Answer, _ *Rules) { a[1].Facts.UptimeS = 31 }, "13", []string{
			"problem n2: is quarantined for 1s more: restarted 31s ago, MaxTTL 30s: wait; a lock that it may have forgotten",
		}},
		"its clock was put back":          {func(a []Answer, _ *Rules) { a[1].Facts.UptimeS = -5 }, "13", []string{"problem n2: is quarantined for 32s more: "}},
		"restarted just long enough ago":  {func(a []Answer, _ *Rules) { a[1].Facts.UptimeS = 32 }, "123", nil},
		"just restarted, but it is known": {func(a []Answer, _ *Rules) { a[1].Facts.UptimeS, a[1].Met = 1, true }, "123", nil},
		"seen to restart": {func(a []Answer, _ *Rules) {
			a[1].Met, a[1].Standing = true, fmt.Errorf("wrapped: %w", &node.QuarantineError{For: 2500 * time.Millisecond, Why: "had its data replaced 29s ago", MaxTTL: 30 * time.Second})
		}, "13", []string{
			"problem n2: is quarantined for 3s more: had its data replaced 29s ago, MaxTTL 30s: wait",
		}},
		"restarted, and only the audit has seen it": {func(a []Answer, _ *Rules) { a[1].Met, a[1].Run = true, "another run id" }, "13", []string{
			"problem n2: is quarantined for 32s more: restarted since it was last asked, MaxTTL 30s",
		}},
		"restarted, and only the audit has seen it, with its keys": {func(a []Answer, r *Rules) {
			a[1].Met, a[1].Run, r.Durable = true, "another run id", true
		}, "123", nil},
		"answers, but not the Locker": {func(a []Answer, _ *Rules) { a[1].Met, a[1].Standing = true, errors.New("not connected: reset") }, "13", []string{
			"problem n2: is not connected: reset: ask again in a moment",
		}},
		"answers, but not in time": {func(a []Answer, _ *Rules) {
			a[1].Met, a[1].Hung, a[1].Standing = true, true, errors.New("has not answered for a while, and is sent nothing more until it does")
		}, "13", []string{
			"problem n2: has not answered for a while, and is sent nothing more until it does: ask again in a moment",
		}},
		"loading": {func(a []Answer, _ *Rules) { a[1].Facts.Loading = true }, "13", []string{"problem n2: is loading its data: wait"}},
		"read-only": {func(a []Answer, _ *Rules) { a[1].Facts.RefusedWrites = "MISCONF no space" }, "13", []string{
			"problem n2: writes nothing (MISCONF no space): see its log",
		}},
		"no quorum": {func(a []Answer, _ *Rules) { a[1].Facts.Role, a[2].Facts, a[2].Err = "replica", nil, refused }, "1", []string{
			"problem n2: is a replica",
			"problem n3: does not answer",
			"problem : 1 of 3 nodes may vote and 2 are needed: nothing can be locked now",
		}},

		// Permissions.
		"may not grant": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"del", "set"} }, "13", []string{
			"problem n2: does not let its user run set, del: ACL SETUSER … +set +del",
		}},
		"knows no scripts": {func(a []Answer, _ *Rules) {
			a[1].Facts.Refused, a[1].Facts.Unknown = []string{"mget", "eval"}, []string{"eval"}
		}, "123", []string{
			"problem n2: does not let its user run mget, eval, which the lock needs: ACL SETUSER … +mget; it does not know EVAL: take rename-command out of",
		}},
		"may not release": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"mget"} }, "123", []string{
			"problem n2: does not let its user run mget, which the lock needs: ACL SETUSER … +mget",
		}},
		"may not be asked whether it is there": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"ping"} }, "123", nil},
		"may not be asked whether it is there, nor what it is": {func(a []Answer, r *Rules) {
			a[1].Facts.RunID, a[1].Facts.Refused, r.Anonymous = "", []string{"info", "ping"}, true
		}, "123", []string{
			"problem n2: does not let its user run ping, which the lock needs: ACL SETUSER … +ping",
			"warning n2: does not say what it is, and votes all the same",
		}},
		"may not do without fences what only fences need": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"exists", "time"} }, "123", []string{
			"note n2: does not let its user run time, and without it its clock is not compared: ACL SETUSER … +time",
		}},
		"may not fence": {func(a []Answer, r *Rules) { a[1].Facts.Refused, r.Fenced = []string{"exists", "time"}, true }, "13", []string{
			"problem n2: does not let its user run exists, time: ACL SETUSER … +exists +time",
		}},
		"may not extend fenced locks": {func(a []Answer, r *Rules) { a[1].Facts.Refused, r.Fenced = []string{"pexpire"}, true }, "123", []string{
			"problem n2: does not let its user run pexpire, which the lock needs",
		}},
		"may not kill": {func(a []Answer, _ *Rules) { a[1].Facts.Refused = []string{"client|id", "client|kill"} }, "123", []string{
			"note n2: does not let its user run client|id, and without it connections that end cost more traffic: ACL SETUSER … +client|id",
			"note n2: does not let its user run client|kill, and without it",
		}},
		"may not touch the keys": {func(a []Answer, _ *Rules) { a[1].Facts.RefusedKey = "NOPERM key" }, "13", []string{
			"problem n2: does not let its user touch the keys of the lock (NOPERM key): permit all keys",
		}},
		"may not touch some keys": {func(a []Answer, r *Rules) { a[1].Facts.RefusedKey, r.Prefixed = "NOPERM key", false }, "123", []string{
			"warning n2: lets its user touch only some keys (NOPERM key): give all locks a Config.KeyPrefix",
		}},

		// What they keep.
		"evicting": {func(a []Answer, _ *Rules) { a[1].Facts.MaxMemory, a[1].Facts.MaxMemoryPolicy = 100<<20, "volatile-ttl" }, "123", []string{
			"warning n2: forgets keys when its memory is full (maxmemory 100 MiB, maxmemory-policy volatile-ttl), and a lock",
		}},
		"a policy without a limit": {func(a []Answer, _ *Rules) { a[1].Facts.MaxMemoryPolicy = "allkeys-lru" }, "123", nil},
		"a limit without a policy": {func(a []Answer, _ *Rules) { a[1].Facts.MaxMemory = 1 << 30 }, "123", nil},
		"memory only":              {func(a []Answer, _ *Rules) { a[1].Facts.Persistence = node.Persistence{AppendOnly: "no"} }, "123", []string{"note n2: may forget locks in a restart (appendonly is no), and so has no vote for 32s after one"}},
		"synced every second":      {func(a []Answer, _ *Rules) { a[1].Facts.Persistence.AppendFsync = "everysec" }, "123", []string{"note n2: may forget locks in a restart (appendfsync is everysec)"}},
		"persistence nobody knows": {func(a []Answer, _ *Rules) { a[1].Facts.Persistence.AppendFsync = "" }, "123", []string{}},
		"durable, as was said":     {func(_ []Answer, r *Rules) { r.Durable = true }, "123", []string{}},
		"durable: just restarted":  {func(a []Answer, r *Rules) { a[1].Facts.UptimeS, r.Durable = 1, true }, "123", []string{}},
		"durable: memory only": {func(a []Answer, r *Rules) {
			a[1].Facts.Persistence, r.Durable = node.Persistence{AppendOnly: "no"}, true
		}, "123", []string{"problem n2: forgets locks in a restart (appendonly is no), and Config.DurableNodes says that it does not: set"}},
		"durable: synced every now":  {func(a []Answer, r *Rules) { a[1].Facts.Persistence.AppendFsync, r.Durable = "everysec", true }, "123", []string{"problem n2: forgets locks in a restart (appendfsync is everysec)"}},
		"durable: not while copying": {func(a []Answer, r *Rules) { a[1].Facts.Persistence.NoFsyncOnRewrite, r.Durable = "yes", true }, "123", []string{"problem n2: forgets locks in a restart (no-appendfsync-on-rewrite is yes)"}},
		"durable: nobody knows": {func(a []Answer, r *Rules) {
			a[1].Facts.Persistence, r.Durable = node.Persistence{AppendOnly: "yes"}, true
		}, "123", []string{"warning n2: may forget locks in a restart (it does not tell its configuration), and Config.DurableNodes says that it does not: ACL SETUSER … +config|get, and"}},
		"disk full": {func(a []Answer, _ *Rules) {
			p := &a[1].Facts.Persistence
			p.LastSave, p.LastAppend, p.LastRewrite = "err", "err", "err"
		}, "123", []string{
			"warning n2: could not finish its last snapshot: see its log",
			"warning n2: could not finish its last write to its append-only file",
			"warning n2: could not finish its last rewrite of its append-only file",
		}},

		// Versions, times.
		"old":        {func(a []Answer, _ *Rules) { a[1].Facts.Version, a[1].Facts.RedisVersion = "5.0.14", "5.0.14" }, "123", []string{"problem n2: runs redis 5.0.14, which this lock is not made for: upgrade it"}},
		"very old":   {func(a []Answer, _ *Rules) { a[1].Facts.Version, a[1].Facts.RedisVersion = "5.0.7", "5.0.7" }, "123", []string{"problem n2: runs redis 5.0.7, which"}},
		"rather old": {func(a []Answer, _ *Rules) { a[1].Facts.Version, a[1].Facts.RedisVersion = "6.0.16", "6.0.16" }, "123", nil},
		"not Redis": {func(a []Answer, _ *Rules) {
			a[1].Facts.Server, a[1].Facts.Version, a[1].Facts.RedisVersion = "valkey", "9.1.2", "7.2.4"
		}, "123", nil},
		"no version":       {func(a []Answer, _ *Rules) { a[1].Facts.RedisVersion = "" }, "123", nil},
		"far away":         {func(a []Answer, _ *Rules) { a[1].Facts.RoundTripMS = 25.1 }, "123", []string{"warning n2: takes 25.1ms at best to answer, more than half of Config.NodeTimeout, 50ms, so that"}},
		"just near enough": {func(a []Answer, _ *Rules) { a[1].Facts.RoundTripMS = 25 }, "123", nil},
		"clock ahead":      {func(a []Answer, _ *Rules) { a[1].Facts.Clock.AheadMS = 1200 }, "123", []string{"warning n2: has a clock that is 1.2s ahead of the others: set it right (ntpd, chrony); locks end early"}},
		"clock behind, with fences": {func(a []Answer, r *Rules) { a[1].Facts.Clock.AheadMS, r.Fenced = -1200, true }, "123", []string{
			"warning n2: has a clock that is 1.2s behind the others: set it right (ntpd, chrony); after the loss",
		}},
		"clock perhaps ahead": {func(a []Answer, _ *Rules) { a[1].Facts.Clock = &node.ClockFacts{AheadMS: 600, WithinMS: 100} }, "123", nil},
		"clock surely ahead":  {func(a []Answer, _ *Rules) { a[1].Facts.Clock = &node.ClockFacts{AheadMS: 602, WithinMS: 101} }, "123", []string{"warning n2: has a clock that is 602ms ahead of the others"}},
		"clock nobody knows":  {func(a []Answer, _ *Rules) { a[1].Facts.Clock = nil }, "123", nil},
		"this machine's clock": {func(a []Answer, _ *Rules) {
			for _, a := range a {
				a.Facts.Clock.AheadMS = 9000
			}
		}, "123", []string{"warning : this machine's clock is 9s behind those of the nodes: set it right"}},
		"nobody tells the time": {func(a []Answer, _ *Rules) {
			for _, a := range a {
				a.Facts.Clock = nil
			}
		}, "123", nil},
	} {
		t.Run(name, func(t *testing.T) {
			a, r := goodNodes(3), defaultRules
			test.change(a, &r)
			got := Judge(a, r)
			wantFindings(t, got, test.want)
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

// wantFindings compares findings by how they begin, without the quiet one.
func wantFindings(t *testing.T, r *Report, want []string) {
	t.Helper()
	var got []string
	for _, f := range r.Findings {
		if text := fmt.Sprintf("%s %s: %s", f.Severity, f.Node, f.Text); text != durableNote {
			got = append(got, text)
		}
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("found\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

package redlock

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/keyname"
)

// fairWarning returns the only finding about Config.Fair, or "" if there is none. It
// checks that all nodes vote.
func fairWarning(t *testing.T, r *Report) (text string) {
	t.Helper()
	for _, f := range r.Findings {
		if strings.Contains(f.Text, "Config.Fair") {
			if text != "" || f.Severity != Warning {
				t.Errorf("want one warning, got %v", r.Findings)
			}
			text = f.Text
		}
	}
	if r.Voters != len(r.Nodes) {
		t.Errorf("%d of %d nodes vote: %v", r.Voters, len(r.Nodes), r.Findings)
	}
	return text
}

// suggestedRules returns the ACL rules in a finding.
func suggestedRules(text string) []string {
	return regexp.MustCompile(`\B[+&~][^ ;]+`).FindAllString(text, -1)
}

func (s *realServer) setRules(t *testing.T, user string, rules ...string) {
	t.Helper()
	args := []any{"acl", "setuser", user}
	for _, rule := range rules {
		args = append(args, rule)
	}
	s.do(t, args...)
}

func auditOnce(t *testing.T, n Node, cfg Config) *Report {
	t.Helper()
	r, err := Audit(t.Context(), []Node{n}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestAuditNamesMissingFairRules(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.options.Username, s.options.Password = "locker", "password"
	hasChannels := s.admin.Do(t.Context(), "acl", "setuser", "locker", "resetchannels").Err() == nil
	const prefix, flag = "a[ é\x1b]:", "~a?????]:quorumlock:waiting"
	// Redis 6.0 has no channel rules.
	supported := func(rules string) []string {
		return slices.DeleteFunc(strings.Fields(rules), func(r string) bool { return !hasChannels && (r[0] == '&' || r == "resetchannels") })
	}
	for _, test := range []struct{ has, missing string }{
		{"~* +publish +subscribe &quorumlock:*", ""},
		{"~* +publish &*", "+subscribe"},
		{"~* +subscribe &quorumlock:*", "+publish"},
		{"~* +publish +subscribe &other:*", "&quorumlock:*"},
		{"~* +publish", "+subscribe &quorumlock:*"},
		{"~* +subscribe", "+publish &quorumlock:*"},
		{"~*", "+publish +subscribe &quorumlock:*"},
		{"~*:audit:* +publish +subscribe &*", flag},
		{"~*:audit:*", "+publish +subscribe &quorumlock:* " + flag},
	} {
		for _, s.options.Protocol = range []int{2, 3} {
			t.Run(fmt.Sprintf("%s RESP%d", test.has, s.options.Protocol), func(t *testing.T) {
				s.setRules(t, "locker", supported("reset resetchannels on >password +@all -@pubsub "+test.has)...)
				clk, cfg := clock.NewSkewed(1), realServerConfig()
				cfg.KeyPrefix, cfg.Fair, cfg.Clock = prefix, true, clk
				l := newServerLocker(t, []Node{s.node()}, cfg)
				cycle(t, l, "audit:k")
				warning, want := fairWarning(t, mustAudit(t, l)), supported(test.missing)
				if got := suggestedRules(warning); !slices.Equal(got, want) {
					t.Fatalf("got rules %q in %q, want %q", got, warning, want)
				}
				if got := fairWarning(t, auditOnce(t, s.node(), cfg)); got != warning {
					t.Errorf("without a Locker: got %q, want %q", got, warning)
				}

				s.do(t, "acl", "log", "reset")
				clk.Suspend(2 * time.Minute)
				if got := fairWarning(t, mustAudit(t, l)); got != warning {
					t.Errorf("second audit: got %q, want %q", got, warning)
				}
				if log := s.do(t, "acl", "log").([]any); len(log) > 0 {
					t.Errorf("the second audit added to the ACL log: %v", log)
				}

				s.setRules(t, "locker", want...)
				clk.Suspend(3 * time.Minute)
				if got := fairWarning(t, mustAudit(t, l)); got != "" {
					t.Errorf("after the fix: %s", got)
				}
			})
		}
	}
}

func TestAuditReportsRenamedPublish(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{Args: []string{"--rename-command", "publish", "hidden"}})
	cfg := realServerConfig()
	cfg.Fair = true
	got := fairWarning(t, auditOnce(t, s.node(), cfg))
	if !strings.Contains(got, "waiters poll: to enable PUBLISH, remove rename-command") || suggestedRules(got) != nil {
		t.Errorf("got %q", got)
	}
}

func TestAuditUsesPubSubOnlyWithFairAndKeepsFlag(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.do(t, "set", keyname.Flag, "1", "ex", 3600)
	changes := func() string {
		return s.admin.InfoMap(t.Context(), "persistence").Item("Persistence", "rdb_changes_since_last_save")
	}
	before, cfg := changes(), realServerConfig()
	for _, cfg.Fair = range []bool{false, true} {
		fairWarning(t, auditOnce(t, s.node(), cfg))
		stats := s.admin.Info(t.Context(), "commandstats").Val()
		if strings.Contains(stats, "cmdstat_publish") != cfg.Fair || strings.Contains(stats, "cmdstat_subscribe") != cfg.Fair {
			t.Errorf("Fair is %v, and the commands were:\n%s", cfg.Fair, stats)
		}
	}
	if after := changes(); before == "" || after != before {
		t.Errorf("the number of changes went from %q to %q", before, after)
	}
}

// go-redis closes the connection when a replica rejects a write.
func TestAuditWithFairIdentifiesReplica(t *testing.T) {
	t.Parallel()
	master, s := startServer(t, redisproc.Options{}), startServer(t, redisproc.Options{})
	host, port, _ := strings.Cut(master.Addr(), ":")
	s.do(t, "replicaof", host, port)
	cfg := realServerConfig()
	cfg.Fair = true
	if n := auditOnce(t, s.node(), cfg).Nodes[0]; n.WhyNot != "is a replica" {
		t.Errorf("got %+v", n)
	}
}

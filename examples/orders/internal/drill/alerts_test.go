package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// Under a real Prometheus, a lock outage and corrupted stock must each fire the
// matching alert. No invariant alert may fire while the invariants hold.
func TestAlertsUnderPrometheus(t *testing.T) {
	pgproc.Require(t)
	program := proc.RequireProgram(t, "prometheus")
	said, err := perform(t.Context(), dsn, func(s *stage) {
		s.stock(42, 100_000)
		s.stock(43, 5)
		s.three()
		p, end := s.startPrometheus(t, program)
		defer end() // stop Prometheus before the instances
		selling, stop := context.WithCancel(s.ctx)
		sold := make(chan struct{})
		go func() {
			defer close(sold)
			for n := 0; selling.Err() == nil; n++ {
				key := []string{"req-001", ""}[n%2]
				s.order(s.instances[n%len(s.instances)], fmt.Sprintf("u%d", n), key, one)
			}
		}()
		defer func() { stop(); <-sold }()

		s.until("orders are counted", func() bool { return len(p.ask(`rate(orders_placements_total{outcome="created"}[10s]) > 0`)) == 3 })
		s.until("locks are counted", func() bool { return len(p.ask(`rate(quorumlock_lock_hold_duration_seconds_count[10s]) > 0`)) >= 3 })
		s.pause(10 * time.Second) // longer than every alert's "for" duration
		if fire := p.firing("invariant|protection"); len(fire) > 0 {
			failf("alerts firing on a healthy shop: %v", fire)
		}
		for _, query := range monitoredQueries() {
			if len(p.ask(query)) == 0 {
				failf("no results for query %s", query)
			}
		}

		for _, node := range s.Locks {
			must(node.Close())
		}
		s.Locks = nil
		s.until("LockNoQuorum fires", func() bool { return slices.Contains(p.firing(".*"), "LockNoQuorum") })
		if fire := p.firing("invariant"); len(fire) > 0 {
			failf("invariant alerts firing during a lock outage: %v", fire)
		}

		s.exec("UPDATE product_stock SET available = 7 WHERE product_id = 43")
		s.until("InvariantBroken fires", func() bool { return slices.Contains(p.firing("invariant"), "InvariantBroken") })
		if fire := p.firing("invariant"); !slices.Equal(fire, []string{"InvariantBroken"}) {
			failf("got alerts %v, want only InvariantBroken", fire)
		}
		s.logf("alerts firing at the end: %v", p.firing(".*"))
	})
	for _, line := range said {
		t.Log(line)
	}
	if err != nil {
		t.Error(err)
	}
}

// monitoredQueries returns the dashboard queries and the metric names used in alerts.
// It omits those that need an in-progress key, a sweep or a scheduled job, which the
// test does not produce.
func monitoredQueries() (all []string) {
	for _, file := range []string{"../../../../telemetry/dashboard.json", "../../dashboard.json"} {
		text, err := os.ReadFile(file)
		must(err)
		var board struct {
			Panels []struct{ Targets []struct{ Expr string } }
		}
		must(json.Unmarshal(text, &board))
		for _, panel := range board.Panels {
			for _, target := range panel.Targets {
				query := strings.TrimSuffix(target.Expr, " > 0") // a panel may hide series that are zero on a healthy shop
				all = append(all, strings.NewReplacer("$job", "orders", "$__rate_interval", "10s").Replace(query))
			}
		}
	}
	for _, file := range []string{"../../../../telemetry/alerts.yml", "../../alerts.yml"} {
		text, err := os.ReadFile(file)
		must(err)
		all = append(all, regexp.MustCompile(`\b(quorumlock|orders)_[a-z_]+_[a-z]+\b`).FindAllString(string(text), -1)...)
	}
	others := regexp.MustCompile(`idempotency_age|quorumlock_job|^quorumlock_(idempotency_unknown|idempotency_outcome|idempotency_verdict|quarantine_cause|resource|operation)$`) // the last five are label names
	return slices.DeleteFunc(all, others.MatchString)
}

// monitoring is a client for a running Prometheus server.
type monitoring struct {
	s   *stage
	url string
}

// startPrometheus starts a Prometheus server that scrapes the instances every second.
// It loads the project's alert rules with durations shortened from minutes to
// seconds.
func (s *stage) startPrometheus(t *testing.T, program string) (p monitoring, end func()) {
	dir := t.TempDir()
	for name, file := range map[string]string{"quorumlock.yml": "../../../../telemetry/alerts.yml", "orders.yml": "../../alerts.yml"} {
		rules, err := os.ReadFile(file)
		must(err)
		rules = regexp.MustCompile(`\[\d+m\]`).ReplaceAll(rules, []byte("[10s]"))
		rules = regexp.MustCompile(`for: \d+m`).ReplaceAll(rules, []byte("for: 5s"))
		must(os.WriteFile(filepath.Join(dir, name), rules, 0o600))
	}
	var targets []string
	for _, i := range s.instances {
		targets = append(targets, i.Addr)
	}
	config := fmt.Sprintf(`{global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}, rule_files: [quorumlock.yml, orders.yml],
		scrape_configs: [{job_name: orders, static_configs: [{targets: ["%s"]}]}]}`, strings.Join(targets, `", "`))
	must(os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	must(err)
	cmd := exec.Command(program, "--config.file="+filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address=127.0.0.1:0")
	cmd.Stdout, cmd.Stderr = log, log
	must(cmd.Start())
	end = func() {
		cmd.Process.Signal(os.Interrupt)
		cmd.Wait()
		log.Close()
	}
	defer func() {
		if p.url == "" { // startup failed
			end()
		}
	}()
	var said []byte
	listening := regexp.MustCompile(`msg="Listening on" address=(\S+)`)
	s.until("Prometheus listens", func() bool {
		said, err = os.ReadFile(log.Name())
		must(err)
		return listening.Match(said)
	})
	started := monitoring{s, "http://" + string(listening.FindSubmatch(said)[1])}
	s.until("Prometheus is ready", func() bool {
		return s.send(http.MethodGet, started.url+"/-/ready", nil, "").status == http.StatusOK
	})
	return started, end
}

// ask runs an instant query and returns the labels of each result.
func (p monitoring) ask(query string) (found []map[string]string) {
	a := p.s.send(http.MethodGet, p.url+"/api/v1/query?query="+url.QueryEscape(query), nil, "")
	var response struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	must(a.err)
	if err := json.Unmarshal([]byte(a.body), &response); err != nil || a.status != http.StatusOK {
		failf("%s: %d %s", query, a.status, a.body)
	}
	for _, r := range response.Data.Result {
		found = append(found, r.Metric)
	}
	return found
}

// firing returns the sorted names of the firing alerts whose level matches the
// regular expression levels. Every such alert must name the shop's job.
func (p monitoring) firing(levels string) (names []string) {
	for _, a := range p.ask(`count by (alertname, job) (ALERTS{alertstate="firing", level=~"` + levels + `"})`) {
		if a["job"] != "orders" {
			failf("alert %s has job %q, want orders", a["alertname"], a["job"])
		}
		names = append(names, a["alertname"])
	}
	slices.Sort(names)
	return names
}

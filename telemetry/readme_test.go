package telemetry_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/redlocktest"
	"github.com/quorumlock/quorumlock/telemetry"
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The README must list exactly the exported metrics, with their Prometheus
// names and attributes.
func TestREADMEListsExportedMetrics(t *testing.T) {
	w := newFixture(t, shop)
	for _, key := range []string{"stock:42", "orders"} {
		w.emitAll(t.Context(), key)
	}
	w.watchJob(t, redlocktest.New(t), "backup", time.Hour)
	poll.Until(t, "the job's series", func() bool { return strings.Contains(w.scrape(), "quorumlock_job") })
	exported := map[string]map[string]bool{} // labels by name
	label := regexp.MustCompile(`([a-z_]+)="`)
	for _, s := range w.series() {
		name, rest := s[:strings.IndexAny(s, "{ ")], s
		for _, suffix := range []string{"_bucket", "_sum", "_count"} {
			name = strings.TrimSuffix(name, suffix)
		}
		if exported[name] == nil {
			exported[name] = map[string]bool{}
		}
		for _, l := range label.FindAllStringSubmatch(rest, -1) {
			if l[1] != "le" {
				exported[name][l[1]] = true
			}
		}
	}
	full := strings.NewReplacer("resource", "quorumlock_resource", "operation", "quorumlock_operation", "outcome", "quorumlock_idempotency_outcome",
		"verdict", "quorumlock_idempotency_verdict", "step", "quorumlock_idempotency_step", "decision", "quorumlock_submit_decision",
		"cause", "quorumlock_quarantine_cause", "job", "quorumlock_job", ".", "_")
	row := regexp.MustCompile("(?m)^\\| `(quorumlock\\.[a-z._]+)` \\| `([a-z_]+)` \\| ([a-z., ]+) \\|")
	for _, r := range row.FindAllStringSubmatch(read(t, "README.md"), -1) {
		labels, there := exported[r[2]]
		if !there || !strings.HasPrefix(r[2], strings.ReplaceAll(r[1], ".", "_")) {
			t.Errorf("%s is not exported as %s", r[1], r[2])
			continue
		}
		delete(exported, r[2])
		var got []string
		for l := range labels {
			got = append(got, l)
		}
		want := strings.Split(full.Replace(r[3]), ", ")
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s has the attributes %q, but the README lists %q", r[1], got, want)
		}
	}
	for name := range exported {
		t.Errorf("%s is not in the table", name)
	}
}

// The README's classes must match the default operation names of
// httpguard.Idempotent.
func TestREADMEExampleLabelsHTTPClaims(t *testing.T) {
	class := regexp.MustCompile(`Operations: \[\]string\{"([^"]+)"`).FindStringSubmatch(read(t, "README.md"))
	if class == nil {
		t.Fatal("the example does not set Operations")
	}
	w := newFixture(t, telemetry.Config{Operations: class[1:]})
	guard, err := idempotency.New(newStore(), idempotency.Config{Trace: w.Idempotency()})
	if err != nil {
		t.Fatal(err)
	}
	idempotent, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: func(*http.Request) string { return "u1" }})
	if err != nil {
		t.Fatal(err)
	}
	handler := idempotent(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) { out.WriteHeader(http.StatusCreated) }))
	for _, path := range []string{"/orders", "/orders/42/cancel"} {
		r := httptest.NewRequestWithContext(t.Context(), "POST", path, nil)
		r.Header.Set("Idempotency-Key", "req-001")
		handler.ServeHTTP(httptest.NewRecorder(), r)
	}
	want := fmt.Sprintf(`quorumlock_idempotency_claims_total{quorumlock_idempotency_outcome="created",quorumlock_operation=%q} 2`, class[1])
	if !slices.Contains(w.series(), want) {
		t.Errorf("missing series %s", want)
	}
}

var rules = []string{"alerts.yml", "../examples/orders/alerts.yml"}

// Every alert must link to its own section of the README.
func TestEveryAlertHasRunbook(t *testing.T) {
	page := read(t, "README.md")
	for _, file := range rules {
		text := read(t, file)
		alerts := regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(text, -1)
		if len(alerts) == 0 {
			t.Errorf("%s has no alerts", file)
		}
		for _, a := range alerts {
			if !strings.Contains(page, "\n### "+a[1]+"\n") || !strings.Contains(text, "telemetry/README.md#"+strings.ToLower(a[1])+"\n") {
				t.Errorf("%s: missing README.md section or runbook link", a[1])
			}
		}
	}
}

func TestEveryAlertNamesJob(t *testing.T) {
	for _, file := range rules {
		for _, alert := range strings.Split(read(t, file), "- alert: ")[1:] {
			if !regexp.MustCompile(`summary: .*\$labels\.job`).MatchString(alert) {
				t.Errorf("the summary of %s does not name the job", strings.Fields(alert)[0])
			}
		}
	}
}

// TestAlerts uses promtool to validate the rules and to check that each alert
// fires only when expected.
func TestAlerts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	promtool := proc.RequireProgram(t, "promtool")
	run := func(args ...string) {
		if out, err := exec.CommandContext(t.Context(), promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	for _, file := range rules {
		tests := regexp.MustCompile(`(alerts\.yml)$`).ReplaceAllString(file, "testdata/$1")
		run("check", "rules", file)
		run("test", "rules", tests)
		cases := read(t, tests)
		for _, a := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(read(t, file), -1) {
			if !strings.Contains(cases, `{job="shop",alertname="`+a[1]+`"}`) {
				t.Errorf("%s: no case in %s triggers this alert", a[1], tests)
			}
		}
	}
}

// The package must depend only on the OpenTelemetry API, so that applications
// can choose the SDK.
func TestPackageDoesNotImportSDK(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), "go.opentelemetry.io/otel/metric\n") {
		t.Errorf("dependencies do not include the OpenTelemetry API: %s", out)
	}
	for _, other := range []string{"go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/otel/exporters", "github.com/prometheus/"} {
		if strings.Contains(string(out), "\n"+other) {
			t.Errorf("unexpected dependency on %s", other)
		}
	}
}

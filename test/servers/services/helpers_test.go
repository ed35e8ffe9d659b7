package services

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// patience limits waits for something that must happen.
const patience = time.Minute

const markerKey = "quorumlock:marker"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantText checks that got, formatted with %v, contains each text.
func wantText(t *testing.T, got any, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(got), text) {
			t.Errorf("%q is missing from: %v", text, got)
		}
	}
}

func startServer(t *testing.T, args ...string) *redisproc.TestServer {
	t.Helper()
	return redisproc.StartForTest(t, redisproc.Options{Args: args})
}

// config returns a configuration with the given features, such as "Fenced Fair". Its
// leases and quarantines outlast a test. "tag" puts a hash tag in the key prefix.
func config(features string) redlock.Config {
	has := func(feature string) bool { return strings.Contains(features, feature) }
	cfg := redlock.Config{
		TTL: 10 * time.Minute, MaxTTL: time.Hour, NodeTimeout: patience, KeyPrefix: strings.ReplaceAll(features, " ", "") + ":",
		Strict: has("Strict"), Fenced: has("Fenced"), Fair: has("Fair"), AllowUnidentified: has("AllowUnidentified"),
		BestEffort: has("BestEffort"),
	}
	if has("tag") {
		cfg.KeyPrefix = "{" + cfg.KeyPrefix + "}"
	}
	return cfg
}

// provision spares the unused service its first quarantine.
func (s *service) provision(t *testing.T, cfg redlock.Config) error {
	t.Helper()
	cfg.Fenced = false // saves InitUnused's delay
	return redlock.InitUnused(t.Context(), s.nodes(), cfg)
}

// provisioned is like config, and lets s vote at once.
func (s *service) provisioned(t *testing.T, features string) redlock.Config {
	t.Helper()
	cfg := config(features)
	check(t, s.provision(t, cfg))
	return cfg
}

func newLocker(t *testing.T, nodes []redlock.Node, cfg redlock.Config) *redlock.Locker {
	t.Helper()
	l, err := redlock.New(nodes, cfg)
	check(t, err)
	t.Cleanup(func() { abort(l) })
	return l
}

// abort closes l without waiting for its nodes.
func abort(l *redlock.Locker) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	l.Close(ctx)
}

// tryAcquire makes one attempt with a new Locker.
func tryAcquire(t *testing.T, nodes []redlock.Node, cfg redlock.Config, key string) (*redlock.Lease, error) {
	t.Helper()
	return newLocker(t, nodes, cfg).TryAcquire(t.Context(), key)
}

func audit(t *testing.T, nodes []redlock.Node, cfg redlock.Config) *redlock.Report {
	t.Helper()
	report, err := redlock.Audit(t.Context(), nodes, cfg)
	check(t, err)
	return report
}

// findings returns the problems and warnings about nodes, one per line.
func findings(r *redlock.Report) (text string) {
	for _, f := range r.Findings {
		if f.Node != "" && f.Severity != redlock.Note {
			text += fmt.Sprintf("%s: %s\n", f.Severity, f.Text)
		}
	}
	return text
}

package run

import (
	"context"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// runLeakyDrill runs a drill whose lock leaves each key on the first node, for one TTL.
func runLeakyDrill(t *testing.T, args string) (report, string) {
	t.Helper()
	redisproc.Require(t)
	d, text := testDrill(t, strings.Fields("-nodes spawn:3 -best-effort -lockers 1 "+args)...)
	d.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		client := nodes.Client(strings.TrimPrefix(urls[0], "redis://"))
		t.Cleanup(func() { client.Close() })
		return &peertest.FakeLocker{Lifetime: cfg.TTL, OnRelease: func(ctx context.Context, key string) {
			client.Set(ctx, cfg.KeyPrefix+key, "token", cfg.TTL)
		}}, nil
	}
	r, err := d.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r, text.String()
}

func TestLeakFailsTheDrill(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	r, text := runLeakyDrill(t, "-ttl 1900ms -fault restart:n3@0s")
	if r.Check.Clean || r.Check.Left == 0 {
		t.Errorf("check %+v", r.Check)
	}
	wantText(t, text, "was left on", "no lock left")
}

// The last heal follows the load, so the drill waits for longer than the TTL.
func TestDrillSaysWhatItCouldNotTest(t *testing.T) {
	_, text := runLeakyDrill(t, "-ttl 200ms -d 500ms -fault kill:n3@0s")
	wantText(t, text, "leaks were not tested", "was left on")
	wantText(t, text, "exclusion between clients was not tested", "competed")
}

func TestFaultThatErasesKeysLeavesLeaksUntested(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	d, text := testDrill(t, "-nodes", "spawn:1", "-best-effort", "-ttl", "1m", "-d", "1s", "-fault", "kill:all@100ms")
	if r, err := d.run(t.Context()); err != nil || !r.Check.LeaksUntested {
		t.Errorf("error %v:\n%s", err, text)
	}
}

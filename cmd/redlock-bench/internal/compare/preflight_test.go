package compare

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/cli/clitest"
)

// A countdownSpy cancels a comparison when it starts to wait for a quarantine.
type countdownSpy context.CancelFunc

func (cancel countdownSpy) Write(p []byte) (int, error) {
	if bytes.HasPrefix(p, []byte("waiting: ")) {
		cancel()
	}
	return len(p), nil
}

// The test skips the first check, so the new servers look like ones that restarted partway.
func TestComparisonWaitsAfterRestart(t *testing.T) {
	_, urls := clitest.StartRedis(t)
	// The idle mode's TTL makes the quarantine outlast the test.
	s, err := parseCompare(strings.Fields("-with quorumlock -modes uncontended,idle -leases 1000000 -nodes " + strings.Join(urls, ",")))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	hang := func(context.Context, task) (figures, error) { return figures{}, nil }
	all, err := contest{compareSettings: s, say: countdownSpy(cancel), measure: hang}.run(ctx)
	if len(all) != 1 || err != nil || ctx.Err() == nil {
		t.Errorf("got %d measurements and error %v, want a countdown after the first", len(all), err)
	}
}

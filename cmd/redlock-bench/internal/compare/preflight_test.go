package compare

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/cli/clitest"
)

func TestPeersNeedNoIndependentOrIdentifiedServers(t *testing.T) {
	clients, urls := clitest.StartRedis(t)
	if err := clients[1].Do(t.Context(), "acl", "setuser", "default", "-info").Err(); err != nil {
		t.Fatal(err)
	}
	databases := urls[0] + "/0," + urls[0] + "/1," + urls[0] + "/2"
	repeated := urls[0] + "," + strings.Replace(urls[0], "127.0.0.1", "localhost", 1) + "/0"
	for _, nodes := range []string{databases, urls[1], repeated} {
		for with, usable := range map[string]bool{"redsync,redislock": nodes != repeated, "redsync,quorumlock": false} {
			s, err := parseCompare([]string{"-modes", "uncontended", "-with", with, "-nodes", nodes})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := (contest{compareSettings: s}).checkNodes(t.Context()); (err == nil) != usable {
				t.Errorf("-with %s -nodes %s: got error %v", with, nodes, err)
			}
		}
	}
}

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
	all, err := contest{compareSettings: s, progress: countdownSpy(cancel), measure: hang}.run(ctx)
	if len(all) != 1 || err != nil || ctx.Err() == nil {
		t.Errorf("got %d measurements and error %v, want a countdown after the first", len(all), err)
	}
}

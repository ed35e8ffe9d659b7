package released

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/released/past"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// A marker outlives every deployment, and a client refuses a node whose marker it cannot
// parse. Every version must therefore write and accept this format.
func TestMarkerKeepsItsFormat(t *testing.T) {
	redisproc.Require(t)
	const key = "p:quorumlock:marker"
	cfg := redlock.Config{KeyPrefix: "p:", MaxTTL: time.Hour, TTL: time.Hour, NodeTimeout: time.Minute}
	urls := mark(t, startNodes(t, 1), cfg.KeyPrefix)
	nodes, err := redlock.ParseNodes(urls...)
	if err != nil {
		t.Fatal(err)
	}
	client := newClient(t, urls[0])
	runID := client.InfoMap(t.Context(), "server").Item("Server", "run_id")
	if got := client.Get(t.Context(), key).Val(); !regexp.MustCompile(`^1 \d+ ` + runID + ` - 0 1$`).MatchString(got) {
		t.Errorf("InitUnused wrote %q", got)
	}

	for _, id := range []int64{1 << 42, 1<<43 - 1} {
		if err := client.Do(t.Context(), "set", key, fmt.Sprintf("1 %d %s - 0 1", id, runID), "px", id).Err(); err != nil {
			t.Fatal(err)
		}
		if r, err := redlock.Audit(t.Context(), nodes, cfg); err != nil || !r.QuorumMayVote {
			t.Errorf("stored marker %d is not accepted: %+v, %v", id, r, err)
		}
	}
}

// Cluster clients of every version must find a plain client's claim in their marker keys.
func TestClaimKeepsItsFormat(t *testing.T) {
	redisproc.RequireStrict(t)
	claimedKeys := func(url string) (keys []string) {
		client := newClient(t, url)
		for _, key := range client.Keys(t.Context(), "*").Val() {
			if client.Get(t.Context(), key).Val() == "plain" {
				keys = append(keys, key)
			}
		}
		return slices.Sorted(slices.Values(keys))
	}
	stored := restoreKind(t, past.Formats[firstFormat["claim"]-1], "claim", startNodes(t, 1))
	urls := mark(t, []string{scene.PlainURL(startCluster(t))}, scene.Prefix)
	if err := dial(t, urls, scene.LockConfig("current")).Ready(guarded(t)); err != nil {
		t.Fatal(err)
	}
	if got, want := claimedKeys(urls[0]), claimedKeys(stored[0]); len(got) != 3 || !slices.Equal(got, want) {
		t.Errorf("a plain client claimed %q, want the three keys %q", got, want)
	}
}

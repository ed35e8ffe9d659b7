package released

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// A marker outlives every deployment, and a client refuses a node whose marker it cannot
// parse. Every version must therefore write and accept this format.
func TestMarkerKeepsItsFormat(t *testing.T) {
	redisproc.Require(t)
	const key = "p:quorumlock:marker"
	cfg := redlock.Config{KeyPrefix: "p:", MaxTTL: time.Hour, Strict: true, TTL: time.Hour, NodeTimeout: time.Minute}
	urls := startNodes(t, 1)
	nodes := initNodes(t, urls, cfg)
	client := newClient(t, urls[0])
	runID := client.InfoMap(t.Context(), "server").Item("Server", "run_id")
	if got := client.Get(t.Context(), key).Val(); !regexp.MustCompile(`^1 \d+ ` + runID + ` - 0 1$`).MatchString(got) {
		t.Errorf("Init wrote %q", got)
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

package peer

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// Obtain gives up after one TTL, but Acquire must keep waiting.
func TestRedislockWaitsLongerThanItsTTL(t *testing.T) {
	redisproc.Require(t)
	urls := startNodes(t, 1)
	holder := open(t, redislockLibrary, Site{URLs: urls, TTL: 500 * time.Millisecond})
	waiter := open(t, redislockLibrary, Site{URLs: urls, TTL: 50 * time.Millisecond})
	if _, err := holder.Acquire(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	if _, err := waiter.Acquire(t.Context(), "k"); err != nil {
		t.Error(err)
	}
}

package redisnode

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock/internal/flighttest"
)

func TestAuditKeepsOtherConnectionsOpen(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	bystander := flighttest.Connect(t, s.node(), hangTimeout)
	if _, err := flighttest.Connect(t, s.node(), hangTimeout).Facts(t.Context(), "nobody's", clock.System{}); err != nil {
		t.Fatal(err)
	}
	flighttest.Send(t, bystander, flighttest.Acquire("k", "t", time.Minute))
}

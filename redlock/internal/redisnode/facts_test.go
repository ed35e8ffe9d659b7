package redisnode

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestAuditKeepsOtherConnectionsOpen(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	bystander := batchtest.Connect(t, s.node(), hangTimeout)
	if _, err := batchtest.Connect(t, s.node(), hangTimeout).Facts(t.Context(), "nobody's", clock.System{}); err != nil {
		t.Fatal(err)
	}
	batchtest.Send(t, bystander, batchtest.Acquire("k", "t", time.Minute))
}

// The round-trip time limits the accuracy of a node's measured clock offset.
func TestFactsReportClockOffsetWithUncertainty(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
		s.Lag(30 * time.Millisecond)
		clk := clock.NewSkewed(1)
		clk.Step(-2 * time.Second)
		f, err := c.Facts(t.Context(), "k", clk)
		if err != nil {
			t.Fatal(err)
		}
		// The node reads its clock at the start of the round trip, but the
		// client assumes the midpoint.
		if want := (node.ClockFacts{AheadMS: 1985, WithinMS: 15}); f.RoundTripMS != 30 || f.Clock == nil || *f.Clock != want {
			t.Errorf("round trip %v ms, clock %+v, want %+v", f.RoundTripMS, f.Clock, want)
		}
	})
}

// Facts changes no data, opens no extra connection and does not kill the
// connections of other clients.
func TestFactsHasNoSideEffects(t *testing.T) {
	for name, o := range map[string]respfake.Options{
		"7.0": {}, "6.0": {Version: "6.0.16"}, "6.2": {Version: "6.2.14"}, "Valkey": {Valkey: "9.1.2"}, "8.0": {Version: "8.0.0"}, "cluster": {Cluster: true}, "RESP2": {NoHello: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, o)
				s.Do(0, func(tx *respfake.Tx) { tx.Push("theirs", "v") })
				batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit) // another client's connection
				c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
				f, err := c.Facts(t.Context(), "nobody's", clock.NewSkewed(1))
				if err != nil {
					t.Fatal(err)
				}
				if len(f.Refused) > 0 && !strings.HasPrefix(f.Refused[0], "cluster|") || f.RefusedKey+f.RefusedWrites+f.RefusedInfo != "" || f.RunID == "" || f.Role != "master" || f.MaxMemoryPolicy != "noeviction" {
					t.Errorf("%+v", f)
				}
				if got := batchtest.KeysOn(s); len(got) != 1 || got[0] != "theirs" {
					t.Errorf("the node holds %q", got)
				}
				if s.Accepted() != 2 || s.Conns() != 2 {
					t.Errorf("got %d connections accepted and %d open, want 2 and 2", s.Accepted(), s.Conns())
				}
			})
		})
	}
}

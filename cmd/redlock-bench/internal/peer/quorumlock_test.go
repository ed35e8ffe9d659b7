package peer

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// The report presents the benchmark's TTL and node timeout as the library's
// defaults for several nodes.
func TestQuorumlockSettingsAreLibraryDefaults(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		l := nodes.Locker(t, redlock.Config{})
		lease, err := l.Acquire(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		if left := lease.Remaining(); left > quorumlockTTL || left < quorumlockTTL*98/100 {
			t.Errorf("default lease is valid for %v, want %v less drift", left, quorumlockTTL)
		}
		nodes[0].Slow(2 * time.Second)
		nodes[1].Slow(2 * time.Second)
		began := time.Now()
		_, err = l.TryAcquire(t.Context(), "b")
		if took := time.Since(began); !errors.Is(err, redlock.ErrNoQuorum) || took != quorumlockNodeTimeout {
			t.Errorf("TryAcquire returned %v after %v, want ErrNoQuorum after %v", err, took, quorumlockNodeTimeout)
		}
	})
}

func TestQuorumConfigRaisesMaxTTLOnlyForLongTTL(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{0: quorumlockMaxTTL, time.Second: quorumlockMaxTTL, time.Hour: time.Hour} {
		if got := (Site{TTL: ttl}).QuorumConfig().MaxTTL; got != want {
			t.Errorf("TTL %v: MaxTTL is %v, want %v", ttl, got, want)
		}
	}
}

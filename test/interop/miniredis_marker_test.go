package interop

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// miniredis has no run_id, so AllowUnidentified spares it the marker and the quarantine, unless Strict is set.
// Whether Strict then waits or refuses it depends on the marker's random TTL, which can overflow there.
func TestMiniredisNeedsMarkerOnlyWithStrict(t *testing.T) {
	for _, strict := range []bool{false, true} {
		t.Run(fmt.Sprint("strict ", strict), func(t *testing.T) {
			server := miniredis.RunT(t)
			nodes, err := redlock.ParseNodes("redis://" + server.Addr() + "?dial_timeout=2m")
			if err != nil {
				t.Fatal(err)
			}
			cfg := redlock.Config{AllowUnidentified: true, Strict: strict, KeyPrefix: "{lock}:", TTL: ttl, NodeTimeout: nodeTimeout}
			report, err := redlock.Audit(t.Context(), nodes, cfg)
			if err != nil {
				t.Fatal(err)
			}
			if n := report.Nodes[0]; n.NeedsMarker != strict || n.Votes == strict {
				t.Errorf("audit: got %+v", n)
			}
			if text := fmt.Sprint(report.Findings); !strict && strings.Contains(text, "Strict") {
				t.Errorf("Strict is not set, but got: %s", text)
			}
			if err := redlock.Init(t.Context(), nodes, cfg); err != nil && !strict {
				t.Fatal(err)
			}
			locker, err := redlock.New(nodes, cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer locker.Close(t.Context())
			_, err = locker.TryAcquire(t.Context(), "k")
			if errors.Is(err, redlock.ErrNoQuorum) != strict || (err == nil) == strict {
				t.Errorf("first use: got %v", err)
			}
			if keys := server.Keys(); slices.Contains(keys, cfg.KeyPrefix+stored.Marker) && !strict {
				t.Errorf("got the keys %q", keys)
			}
		})
	}
}

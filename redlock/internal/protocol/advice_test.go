package protocol

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestOtherMaxTTLInvertsQuarantine(t *testing.T) {
	reader := Rules{MaxTTL: 24 * time.Hour}
	for want := time.Second; want <= time.Hour; want += time.Second {
		found := newMarker(node.Peer{}, Rules{MaxTTL: want}.Quarantine(), 1)
		if got := reader.OtherMaxTTL(found); got != want {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
}

func TestOtherMaxTTLIgnoresFencingAndInit(t *testing.T) {
	plain, fenced := Rules{MaxTTL: time.Second}, Rules{MaxTTL: time.Second, Fenced: true}
	for _, wait := range []time.Duration{0, plain.Quarantine(), fenced.Quarantine()} {
		for _, reader := range []Rules{plain, fenced} {
			if got := reader.OtherMaxTTL(newMarker(node.Peer{}, wait, 1)); got != 0 {
				t.Errorf("wait %v, %+v: got %v, want 0", wait, reader, got)
			}
		}
	}
}

package compare

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

func TestSingleRunsOnlyUncontendedUnlessNamed(t *testing.T) {
	for args, want := range map[string][]string{
		"":                        {modeUncontended},
		"-with quorumlock-single": {modeUncontended, modeRTT, modeBusy, modeContended, modeWaiting, modeWakeUp, modeAlive, modeIdle},
	} {
		s, err := parseCompare(strings.Fields(args))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, sc := range s.scenarios() {
			if slices.Contains(sc.subjects, peer.SingleName) {
				got = append(got, sc.Mode)
			}
		}
		got = slices.Compact(got)
		if !slices.Equal(got, want) {
			t.Errorf("%q: runs in modes %q, want %q", args, got, want)
		}
	}
}

package compare

import (
	"context"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// parseSettings returns the settings for space-separated flags.
func parseSettings(t *testing.T, flags string) compareSettings {
	t.Helper()
	s, err := parseCompare(strings.Fields(flags))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestReportPublishesPoolWithBetterMedian(t *testing.T) {
	s := parseSettings(t, "-nodes embedded:1 -modes uncontended -c 4096 -with redislock")
	results := map[int][]figures{
		0:    {{Rate: 10}, {Rate: 900, Overlaps: 1}, {Rate: 10}},
		4096: {{Rate: 20}, {Rate: 30}, {Rate: 5}},
	}
	r, err := contest{compareSettings: s, progress: io.Discard, measure: func(_ context.Context, in task) (figures, error) {
		next := results[in.Site.PoolSize]
		results[in.Site.PoolSize] = next[1:]
		return next[0], nil
	}}.report(t.Context())
	if err != nil || len(r.Measurements) != 3 || len(r.OtherPool) != 3 {
		t.Fatalf("got %+v, %v; want three measurements with each pool", r, err)
	}
	row := r.Scenes[0].Rows[0]
	if row.Runs != 3 || row.Pool != poolLarger || row.Figures["cycles_per_s"] != (spread{Median: 20, Min: 5, Max: 30}) {
		t.Errorf("got %+v, want only the larger pool's runs", row)
	}
	if got := r.status(nil, false); got != cli.ExitFailure {
		t.Errorf("got status %d despite an overlap with the other pool", got)
	}
	var text strings.Builder
	r.writeText(&text)
	for _, want := range []string{"4096 connections", "with the default pool: mutual exclusion"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("report does not contain %q:\n%s", want, &text)
		}
	}
}

func TestLargerPoolCoversCallsPerClient(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	s := parseSettings(t, "-modes busy,contended,waiting,wakeup")
	want := map[string]int{"busy": 320, "contended lockers=1": 64}
	for _, sc := range s.scenarios() {
		pools := s.pools(sc, "redsync")
		if got := pools[len(pools)-1].PoolSize; got != want[sc.Name] {
			t.Errorf("%s: got pool size %d, want %d", sc.Name, got, want[sc.Name])
		}
	}
}

func TestChoosePoolsUsesMetricOfMode(t *testing.T) {
	s := parseSettings(t, "-with redsync")
	for scene, better := range map[string]*figures{
		"contended lockers=1": {Rate: 1, Contended: part{"handovers_per_s": 2}},
		s.faults()[0].Name:    {Rate: 1, Fault: part{"faulty": interval{Rate: 2}}},
	} {
		worse := &figures{Rate: 9, Contended: part{"handovers_per_s": 1}, Fault: part{"faulty": interval{Rate: 1}}}
		chosen, _ := s.choosePools(measurements{
			{Scene: scene, Who: "redsync", pool: pool{Pool: poolDefault}, Figures: worse},
			{Scene: scene, Who: "redsync", pool: pool{Pool: poolLarger}, Figures: better},
		})
		if len(chosen) != 1 || chosen[0].Figures != better {
			t.Errorf("%s: chose %+v, want the larger pool", scene, chosen)
		}
	}
}

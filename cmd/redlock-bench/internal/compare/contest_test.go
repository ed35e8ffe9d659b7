package compare

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
)

func TestRunRotatesLibrariesBetweenRepetitions(t *testing.T) {
	s := twoReps(t)
	s.modes, s.nodes = []string{modeUncontended}, cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}
	s.workers = []int{8} // fits the default pool
	var order []string
	c := contest{compareSettings: s, progress: io.Discard, measure: func(_ context.Context, task task) (figures, error) {
		order = append(order, task.Who)
		if len(task.Site.URLs) != 1 || task.Site.Prefix == "" || task.Workers != 8 {
			t.Errorf("%+v", task)
		}
		if task.Who == "redsync" {
			return figures{}, errors.New("injected failure")
		}
		return figures{Seconds: 1, Rate: 5}, nil
	}}
	all, err := c.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(order, " "); got != "quorumlock redsync redislock redsync redislock quorumlock" {
		t.Errorf("got order %s, want it rotated by one in the second repetition", got)
	}
	if len(all) != 6 || all[1].Error != "injected failure" || all[1].Figures != nil || all[0].Figures.Rate != 5 {
		t.Errorf("%+v", all)
	}
}

func TestInterruptedComparisonReturnsPartialResults(t *testing.T) {
	s := twoReps(t)
	s.modes, s.nodes = []string{modeUncontended}, cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}
	ctx, cancel := context.WithCancel(t.Context())
	done := 0
	r, err := contest{compareSettings: s, progress: io.Discard, measure: func(context.Context, task) (figures, error) {
		done++
		if done == 3 {
			cancel()
			return figures{}, ctx.Err()
		}
		return figures{Seconds: 1, Rate: 5}, nil
	}}.report(ctx)
	if err != nil || !r.Interrupted || len(r.Measurements) != 2 || len(r.Scenes) != 1 {
		t.Errorf("%v, %+v", err, r)
	}
}

func TestRunDeletesAuxiliaryKeys(t *testing.T) {
	servers, s := startRemote(t, "-modes uncontended -with quorumlock -c 1 -reps 1")
	var key string
	_, err := contest{compareSettings: s, progress: io.Discard, measure: func(_ context.Context, in task) (figures, error) {
		key = in.Site.Prefix + "k" + stored.CounterMark
		servers[1].Do("set", key, 1)
		return figures{Rate: 5}, nil
	}}.run(t.Context())
	if err != nil || key == "" || servers[1].Has(key) {
		t.Errorf("counter %q was not deleted (error: %v)", key, err)
	}
}

// lockOnce is a measurement that acquires one lock. A quarantine would outlast it.
func lockOnce(ctx context.Context, in task) (figures, error) {
	lock, _ := peer.Named(in.Who)
	in.Site.NodeTimeout = 2 * time.Second // for a busy machine
	l, err := lock.Open(in.Site)
	if err != nil {
		return figures{}, err
	}
	lockers := []peer.Locker{l}
	err = load.WarmUp(ctx, lockers, 20*time.Second)
	return figures{Rate: 1}, errors.Join(err, load.CloseAll(ctx, lockers))
}

// wantMeasured checks that every measurement of a comparison succeeded.
func wantMeasured(t *testing.T, r comparison, err error) {
	t.Helper()
	if r.status(err, false) != cli.ExitOK {
		t.Errorf("comparison failed: %v", err)
	}
	for _, m := range r.Measurements {
		if m.Error != "" {
			t.Errorf("%s: %s", m.Who, m.Error)
		}
	}
}

// wantNoMarkers checks that the servers have no marker key.
func wantNoMarkers(t *testing.T, servers ...*redisproc.TestServer) {
	t.Helper()
	for _, s := range servers {
		if keys := s.Do("keys", "*"); strings.Contains(keys, stored.Marker) {
			t.Errorf("keys left on %s: %s", s.Addr(), keys)
		}
	}
}

func TestComparisonMeasuresAtOnceWithNodeDown(t *testing.T) {
	servers, s := startRemote(t, "-modes uncontended -with quorumlock,quorumlock-fenced,quorumlock-fair,quorumlock-single -c 1 -reps 1")
	if err := servers[2].Kill(); err != nil {
		t.Fatal(err)
	}
	var progress strings.Builder
	r, err := contest{compareSettings: s, progress: &progress, measure: lockOnce}.report(t.Context())
	wantMeasured(t, r, err)
	if len(r.Measurements) != 4 || strings.Contains(progress.String(), "may be left") {
		t.Errorf("got %d measurements, want 4 and no warning about keys:\n%s", len(r.Measurements), &progress)
	}
	wantNoMarkers(t, servers[:2]...)
}

func TestComparisonDeletesMarkersAfterFailureAndInterrupt(t *testing.T) {
	servers, s := startRemote(t, "-modes uncontended -with quorumlock -c 1 -reps 2")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	calls := 0
	r, err := contest{compareSettings: s, progress: io.Discard, measure: func(_ context.Context, in task) (figures, error) {
		for _, server := range servers {
			if !server.Has(in.Site.Prefix + stored.Marker) {
				t.Errorf("%s has no marker", server.Addr())
			}
		}
		calls++
		if calls == 2 {
			cancel()
		}
		return figures{}, errors.New("injected failure")
	}}.report(ctx)
	if err != nil || !r.Interrupted {
		t.Errorf("got %+v, %v; want an interrupted comparison", r, err)
	}
	wantNoMarkers(t, servers...)
}

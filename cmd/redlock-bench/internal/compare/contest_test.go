package compare

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/keyname"
)

func TestRunRotatesLibrariesBetweenRepetitions(t *testing.T) {
	s := twoReps(t)
	s.modes, s.nodes = []string{modeUncontended}, cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}
	s.workers = []int{8} // fits the default pool
	var order []string
	c := contest{compareSettings: s, progress: io.Discard, measure: func(_ context.Context, task task) (figures, error) {
		order = append(order, task.Who)
		if len(task.Site.URLs) != 1 || task.Site.Prefix == "" || !task.Site.Fresh || task.Workers != 8 {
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
		key = in.Site.Prefix + "k" + keyname.CounterMark
		servers[1].Do("set", key, 1)
		return figures{Rate: 5}, nil
	}}.run(t.Context())
	if err != nil || key == "" || servers[1].Has(key) {
		t.Errorf("counter %q was not deleted (error: %v)", key, err)
	}
}

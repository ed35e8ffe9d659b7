package compare

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
)

// If the parent is killed, EOF on standard input is the child's only signal to exit.
func TestMeasurementEndsWithItsParent(t *testing.T) {
	on, err := cluster.Start(t.Context(), cli.NodeSet{Kind: cli.KindEmbedded, Count: 1}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer on.Close()
	var in task
	in.Who, in.Workers, in.Length, in.Site.URLs = "quorumlock", 2, time.Minute, on.URLs
	on.Mark(t.Context(), in.Site.QuorumConfig(), nil)
	text, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), in.Length/2)
	defer cancel()
	c := exec.CommandContext(ctx, os.Args[0], MeasureName)
	c.Stdin = bytes.NewReader(text)
	out, err := c.Output()
	if t.Context().Err() != nil || err == nil || !strings.Contains(string(out), "context canceled") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestFairness(t *testing.T) {
	for _, test := range []struct {
		shares []int64
		want   float64
	}{{[]int64{5, 5, 5, 5}, 1}, {[]int64{8, 0, 0, 0}, 0.25}, {[]int64{0, 0}, 0}} {
		if got := jain(test.shares); math.Abs(got-test.want) > 1e-9 {
			t.Errorf("%v: %v, want %v", test.shares, got, test.want)
		}
	}
	// Workers acquire the key in the order 0, 0, 1, 0. One acquire is still waiting after 8 s.
	const s = time.Second
	turn := func(called, acquired time.Duration) load.Cycle {
		return load.Cycle{Called: called * s, Acquired: acquired * s, Released: acquired * s, Ended: acquired * s}
	}
	c := load.Replay(load.Config{}, load.WorkerLog{Cycles: []load.Cycle{turn(1, 1), turn(1, 2), turn(3, 4)}}, load.WorkerLog{Cycles: []load.Cycle{turn(1, 3)}})
	f, handovers := fairness(c, []load.Call{{Began: 2 * s}, {Releasing: true}}, 0, 10*s)
	if handovers != 3 || !reflect.DeepEqual(f["shares"], []int64{2, 1}) || f["jain"] != 0.9 || math.Abs(f["longest_wait_us"].(float64)-8e6) > 1e5 {
		t.Errorf("%v, %v", handovers, f)
	}
}

package jobs_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

var tickJobs = flag.Int("jobs", 20, "number of jobs that share the 100 ticks of TestOnceAcrossProcesses; 1 takes 22 minutes")

const (
	ticks      = 100
	tickHold   = 6 * time.Second
	tickPeriod = 13 * time.Second
	hostEnv    = "QUORUMLOCK_TEST_HOST"
)

var tickConfig = redlock.Config{TTL: 2 * time.Second, MaxTTL: 2 * time.Second, NodeTimeout: 500 * time.Millisecond, Fenced: true}

// Three processes in three zones have clocks up to 5 s apart. The nodes restart empty in turn,
// and the hosts are cut off in turn, for longer than the hold.
func TestOnceAcrossProcesses(t *testing.T) {
	if settings := os.Getenv(hostEnv); settings != "" {
		runTicks(t, settings)
		return
	}
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	t.Parallel()
	servers, zones := startZoneServers(t)
	first, outputs := time.Now().Add(8*time.Second), make([]string, len(zones))
	var hosts, faults sync.WaitGroup
	for i, behind := range []time.Duration{0, 2 * time.Second, 5 * time.Second} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", fmt.Sprint("-jobs=", *tickJobs))
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %d %s", hostEnv, first.UnixNano(), behind, zones[i].nodes()))
		hosts.Go(func() {
			out, err := cmd.CombinedOutput()
			outputs[i] = string(out)
			if err != nil {
				t.Errorf("host %d: %v\n%s", i, err, out)
			}
		})
	}
	ctx, stop := context.WithCancel(t.Context())
	pass := func(d time.Duration) bool { return clock.Sleep(ctx, clock.System{}, d) == nil }
	restarts := 0
	faults.Go(func() {
		for ; pass(9 * time.Second); restarts++ {
			if err := servers[restarts%3].Restart(t.Context(), redisproc.Wipe); err != nil {
				t.Error(err)
			}
		}
	})
	faults.Go(func() {
		for n := 0; pass(12100 * time.Millisecond); n++ {
			for _, p := range zones[n%3] {
				p.Hold(redisproc.Both)
			}
			pass(tickHold + 2*time.Second)
			for _, p := range zones[n%3] {
				p.Heal()
			}
		}
	})
	hosts.Wait()
	stop()
	faults.Wait()

	all := strings.Join(outputs, "")
	for tick := range ticks {
		if n := strings.Count(all, fmt.Sprintln("ran tick", tick)); n != 1 {
			t.Errorf("tick %d ran %d times", tick, n)
		}
	}
	late := strings.Count(all, "outlasted the hold")
	t.Logf("%d restarts; %d calls outlasted the hold", restarts, late)
	if restarts < 3 || late == 0 {
		t.Error("the faults did not occur")
	}
}

// runTicks is one host of TestOnceAcrossProcesses.
func runTicks(t *testing.T, settings string) {
	var first int64
	var behind time.Duration
	var nodes string
	if _, err := fmt.Sscan(settings, &first, &behind, &nodes); err != nil {
		t.Fatal(err)
	}
	c, cfg := clock.NewSkewed(1), tickConfig
	c.Step(time.Since(c.Now().Wall()) - behind)
	cfg.Clock = c
	l, err := redlock.Dial([]string{nodes}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(t.Context()) })
	var calls sync.WaitGroup
	defer calls.Wait()
	for tick := range ticks {
		due := time.Unix(0, first).Add(tickPeriod * time.Duration(tick) / time.Duration(*tickJobs))
		time.Sleep(due.Sub(c.Now().Wall()))
		calls.Go(func() {
			err := jobs.Once(t.Context(), l.WithMaxWait(time.Minute), fmt.Sprint("job", tick%*tickJobs), tickHold, func(context.Context, *redlock.Lease) error {
				fmt.Println("ran tick", tick)
				return nil
			})
			if errors.Is(err, jobs.ErrSkipped) && c.Now().Wall().Sub(due) > tickHold {
				fmt.Println("outlasted the hold")
			}
		})
	}
}

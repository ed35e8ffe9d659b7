package run

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// An outageLocker grants no lock before the given time.
type outageLocker struct {
	peer.Locker
	until time.Time
}

func (l outageLocker) Acquire(ctx context.Context, key string) (peer.Lease, error) {
	if time.Now().Before(l.until) {
		time.Sleep(time.Second)
		return nil, redlock.ErrNoQuorum
	}
	return l.Locker.Acquire(ctx, key)
}

func TestCountedRunOutlastsOnlyShortOutages(t *testing.T) {
	for name, test := range map[string]struct {
		outage, quarantine time.Duration
		stopped            string
	}{
		"short":              {25 * time.Second, 0, ""},
		"endless":            {time.Hour, 0, "no lock was granted for 30s"},
		"restart":            {55 * time.Second, 55 * time.Second, ""},
		"endless quarantine": {time.Hour, time.Hour, "no lock was granted for 1m2s"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s, err := parseRun([]string{"-n", "100", "-c", "1"})
				if err != nil {
					t.Fatal(err)
				}
				on := testbed{
					Cluster:     new(cluster.Cluster),
					lockers:     []peer.Locker{outageLocker{new(peertest.FakeLocker), time.Now().Add(test.outage)}},
					quarantines: &quarantineFeed{ready: make(chan struct{}, 1)},
				}
				on.quarantines.trace(0).Quarantined(redlock.QuarantineEvent{For: test.quarantine})
				rec := newRecording(io.Discard)
				defer rec.close()
				var r report
				if err := s.runPhases(t.Context(), on, rec, &r, io.Discard); err != nil || r.Stopped != test.stopped {
					t.Errorf("stopped %q with error %v, want %q", r.Stopped, err, test.stopped)
				}
				// A run that acquired no lock has checked nothing, and must not pass.
				if failed := len(r.Check.Faults) > 0; failed != (test.stopped != "") {
					t.Errorf("got faults %q", r.Check.Faults)
				}
			})
		})
	}
}

func TestRunHasReportWhenServersFailAfterCheck(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.Require(t)
	for flags, want := range map[string]string{"-n 1000000000": "stopped early", "-busy 1": "the load did not start"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			s, text := testSession(t, "spawn:3", strings.Fields("-ttl 2s "+flags)...)
			applyLoad := s.load
			s.load = func(ctx context.Context, on testbed, rec *recording, r *report) error {
				if err := errors.Join(on.Nodes[0].Pause(ctx), on.Nodes[1].Kill(ctx)); err != nil {
					return err
				}
				return applyLoad(ctx, on, rec, r)
			}
			r, err := s.run(t.Context())
			if err != nil || r.status(err, false) != cli.ExitFailure || !strings.Contains(text.String(), want) {
				t.Errorf("got error %v, want a failed check with %q:\n%s", err, want, text)
			}
		})
	}
}

package pause

import (
	"os"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestMain(m *testing.M) {
	logging.Disable() // go-redis logs every failed dial
	os.Exit(m.Run())
}

// BenchmarkPause reports, for each event and library, the longest time without a lock as
// ms/LIBRARY, and the most holders of one key as holders/LIBRARY. A library that refuses
// the server has refused/LIBRARY instead. ms/excess is the pause of BestEffort minus that
// of the better peer, and should stay below 1000. Use -benchtime 1x.
func BenchmarkPause(b *testing.B) {
	redisproc.Require(b)
	defaults := times{ttl: 10 * time.Second, maxTTL: 30 * time.Second, spacing: 3 * time.Second, settle: 2 * time.Second}
	for _, e := range events {
		b.Run(e.name, func(b *testing.B) {
			results := measure(b, e, defaults, libraries)
			for name, r := range results {
				if r.grants == 0 {
					b.ReportMetric(1, "refused/"+name)
					continue
				}
				b.ReportMetric(cli.Millis(r.pause), "ms/"+name)
				if r.twoHolders {
					b.ReportMetric(2, "holders/"+name)
				} else if e.fault != nil {
					b.ReportMetric(1, "holders/"+name)
				}
			}
			better := min(results[peers[0].name].pause, results[peers[1].name].pause)
			b.ReportMetric(cli.Millis(results[bestEffort.name].pause-better), "ms/excess")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func TestLibrariesLockAgainAfterEachEvent(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.RequireStrict(t)
	short := times{ttl: time.Second, maxTTL: 3 * time.Second, spacing: 200 * time.Millisecond}
	// The events mostly wait, so t.Parallel would allow too few at a time.
	var all sync.WaitGroup
	for _, e := range events {
		all.Go(func() {
			t.Run(e.name, func(t *testing.T) { t.Logf("%+v", measure(t, e, short, libraries)) })
		})
	}
	all.Wait()
}

// The TTL is so long that no holder can expire or learn of its loss during the test.
func TestMeterFindsTwoHoldersAfterFlush(t *testing.T) {
	libs := append([]library{bestEffort}, peers...)
	for name, r := range measure(t, flush, times{ttl: time.Hour, maxTTL: time.Hour}, libs) {
		if !r.twoHolders {
			t.Errorf("%s: got %+v, want two holders", name, r)
		}
	}
}

func TestMeterCountsFailedCallsAsPause(t *testing.T) {
	epoch := time.Now()
	m := &meter{granted: epoch}
	for i, err := range []error{nil, errHeld, errHeld, nil, nil} {
		at := epoch.Add(time.Duration(i+1) * time.Second)
		m.record(at, at, err)
	}
	if want := (result{pause: 3 * time.Second, grants: 3}); m.result != want {
		t.Errorf("got %+v, want %+v", m.result, want)
	}
}

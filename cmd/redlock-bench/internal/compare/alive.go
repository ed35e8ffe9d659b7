package compare

import (
	"cmp"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

// renewals records the renewal intervals, failed renewals and lost leases of a measurement in the alive mode.
type renewals struct {
	lost atomic.Int64 // number of leases that ended without a release

	mu         sync.Mutex           // guards last, intervals, failed and firstError
	last       map[string]time.Time // each key's latest successful renewal
	intervals  load.Durations       // times between a key's renewals; not recorded while the histogram is nil
	failed     int64                // number of failed renewals
	firstError string               // error message of the first failed renewal
}

// renewed records an attempt to renew key. It is the hook for peer.Trace.Renewed.
func (r *renewals) renewed(key string, err error) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.failed++
		r.firstError = cmp.Or(r.firstError, err.Error())
		return
	}
	if before, is := r.last[key]; is && r.intervals.Histogram != nil {
		r.intervals.Add(now.Sub(before))
	}
	r.last[key] = now
}

// swapHistogram records renewal intervals in to, or stops if to is zero. It returns the old histogram.
func (r *renewals) swapHistogram(to load.Durations) load.Durations {
	r.mu.Lock()
	defer r.mu.Unlock()
	from := r.intervals
	r.intervals = to
	return from
}

// failures returns the number of failed renewals and the first one's error.
func (r *renewals) failures() (int64, string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed, r.firstError
}

// openHolder opens and warms up the one locker that holds the leases of the alive or idle mode, with a TTL
// of t.TTL. The caller must close the returned lockers, even on error.
func (t task) openHolder(ctx context.Context, lock peer.Library, trace peer.Trace) ([]peer.Locker, error) {
	t.Site.TTL, t.Site.Trace = t.TTL, trace
	l, err := lock.Open(t.Site)
	if err != nil {
		return nil, err
	}
	lockers := []peer.Locker{l}
	return lockers, load.WarmUp(ctx, lockers, cluster.ConnectTimeout)
}

// keepAlive acquires t.Leases leases, one per worker, and measures their
// renewal. The caller must close the returned lockers, even on error.
func (t task) keepAlive(ctx context.Context, lock peer.Library, m meter) (lockers []peer.Locker, f figures, err error) {
	r := &renewals{last: make(map[string]time.Time, t.Leases)}
	if lockers, err = t.openHolder(ctx, lock, peer.Trace{Renewed: r.renewed, Lost: func() { r.lost.Add(1) }}); err != nil {
		return lockers, f, err
	}
	due := t.TTL / 3 // renewal interval
	c := load.Config{
		Name: t.Mode, Lockers: lockers, Workers: t.Leases, Renew: true, Hold: time.Hour, Keys: load.SingleKey,
		// Spread the acquires over one renewal interval. Leases acquired at the
		// same time would also be renewed at the same time.
		Rate: max(1, int(float64(t.Leases)/due.Seconds())),
	}.Start(ctx, time.Now())
	runtime.GC() // count only live objects
	bare := heapBytes()
	c.Sleep(due + t.WarmUp)
	recorded := load.NewDurations()
	from := m.begin(ctx, c)
	r.swapHistogram(recorded)
	c.Sleep(t.Length)
	to := m.readLocal(c)
	intervals := r.swapHistogram(load.Durations{})
	to.servers = m.serversAfter(ctx)
	runtime.GC()
	full := heapBytes()
	f.Cut = c.Stop(stopTimeout)

	took, renewed := (to.at - from.at).Seconds(), intervals.TotalCount()
	f.Seconds, f.Cycles, f.Rate = took, renewed, float64(renewed)/took
	f.Failed, f.FirstError = r.failures()
	f.Cost, f.Others = costOf(from, to, renewed), othersOf(from, to)
	f.Alive = part{
		"leases": t.Leases, "ttl_s": t.TTL.Seconds(), "watched_s": took, "renewals": renewed, "failed_renewals": f.Failed, "lost": r.lost.Load(),
		"planned_interval_s": due.Seconds(), "client_cores": (to.own - from.own) / took,
		"heap_mb": (full - bare) / (1 << 20), "heap_bytes_per_lease": (full - bare) / float64(t.Leases),
	}
	if seconds := serverCPU(from, to); seconds >= 0 {
		f.Alive["server_cores"] = seconds / took
	}
	if l := intervals.Latency(); l != nil {
		f.Alive["interval_p50_s"], f.Alive["interval_p99_s"], f.Alive["interval_longest_s"] = l.P50/1e6, l.P99/1e6, l.Max/1e6
		f.Alive["least_left_s"], f.Alive["client_cpu_us_per_renewal"] = t.TTL.Seconds()-l.Max/1e6, f.Cost["client_cpu_us"]
	}
	var last time.Duration
	for _, x := range c.Between(0, load.Forever) {
		last = max(last, x.Acquired)
	}
	f.Alive["acquire_s"] = last.Seconds()
	return lockers, f, ctx.Err()
}

// heapBytes returns the number of bytes in allocated heap objects.
func heapBytes() float64 {
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	return float64(mem.HeapAlloc)
}

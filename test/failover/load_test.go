package failover

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// A load is a set of workers that contend for the same keys. When the test ends,
// it checks that no leases overlapped and that fencing tokens kept rising.
type load struct {
	t       *testing.T
	ctx     context.Context
	cfg     redlock.Config
	stop    context.CancelFunc
	running sync.WaitGroup
	workers []*worker
}

// A worker holds what one Locker has observed.
type worker struct {
	name string

	mu           sync.Mutex // guards observations
	observations []observation
}

func (w *worker) observe(o observation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.observations = append(w.observations, o)
}

// since returns the leases acquired and the quarantines started after the given
// time.
func (w *worker) since(at time.Duration) (holds []history.Hold, quarantines []observation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range w.observations {
		if o.Hold != nil && o.Hold.Acquired > at {
			holds = append(holds, *o.Hold)
		} else if o.Quarantine != nil && o.At > at {
			quarantines = append(quarantines, o)
		}
	}
	return holds, quarantines
}

func newLoad(ctx context.Context, t *testing.T, cfg redlock.Config) *load {
	l := &load{t: t, cfg: cfg}
	l.ctx, l.stop = context.WithCancel(ctx)
	t.Cleanup(l.check)
	return l
}

// startLoad provisions d, and returns once four workers have all had a lock.
func startLoad(ctx context.Context, t *testing.T, d deployment, cfg redlock.Config) *load {
	t.Helper()
	provision(ctx, t, cfg, fromURL(t, d.url()))
	l := newLoad(ctx, t, cfg)
	l.addBothWays("first", d)
	l.addBothWays("second", d)
	l.waitForLocks(0)
	return l
}

func (l *load) newWorker(name string) *worker {
	w := &worker{name: name}
	l.workers = append(l.workers, w)
	return w
}

// add starts a worker in this process.
func (l *load) add(name string, nodes ...redlock.Node) {
	w := l.newWorker(name)
	l.running.Go(func() {
		if err := runWorker(l.ctx, l.cfg, nodes, w.observe); err != nil {
			l.t.Errorf("%s: %v", name, err)
			l.stop()
		}
	})
}

func (l *load) addBothWays(name string, d deployment) {
	for way, n := range bothWays(l.t, d) {
		l.add(name+" "+way, n)
	}
}

// addProcess starts a worker in its own process, with extra environment variables.
// The test fails if the process logs anything.
func (l *load) addProcess(name, url string, env ...string) {
	l.t.Helper()
	settings, err := json.Marshal(workerSettings{url, l.cfg.TTL, l.cfg.MaxTTL, l.cfg.KeyPrefix, l.cfg.Fair})
	must(l.t, err)
	cmd := exec.CommandContext(l.ctx, os.Args[0])
	cmd.Env = append(append(os.Environ(), env...), workerVariable+"="+string(settings))
	in, err := cmd.StdinPipe()
	must(l.t, err)
	out, err := cmd.StdoutPipe()
	must(l.t, err)
	var logged bytes.Buffer
	cmd.Stderr, cmd.Cancel, cmd.WaitDelay = &logged, in.Close, testTimeout
	must(l.t, cmd.Start())
	w := l.newWorker(name)
	l.running.Go(func() {
		for lines := json.NewDecoder(out); ; {
			var o observation
			if lines.Decode(&o) != nil {
				break
			}
			w.observe(o)
		}
		if err := cmd.Wait(); !cmd.ProcessState.Success() || logged.Len() > 0 {
			l.t.Errorf("%s: %v; standard error:\n%s", name, err, &logged)
			l.stop()
		}
	})
}

// waitForLock waits until w has had a lease after the given time, and returns when
// it acquired the first.
func (l *load) waitForLock(w *worker, after time.Duration) (acquired time.Duration) {
	l.t.Helper()
	poll.NoError(l.ctx, l.t, func() error {
		holds, _ := w.since(after)
		if len(holds) == 0 {
			return fmt.Errorf("%s has no lock", w.name)
		}
		acquired = holds[0].Acquired
		return nil
	})
	return acquired
}

// waitForLocks calls waitForLock for every worker.
func (l *load) waitForLocks(after time.Duration) {
	l.t.Helper()
	for _, w := range l.workers {
		l.waitForLock(w, after)
	}
}

// waitForQuarantine returns the first quarantine of w after the given time.
func (l *load) waitForQuarantine(w *worker, after time.Duration) (first observation) {
	l.t.Helper()
	poll.NoError(l.ctx, l.t, func() error {
		_, quarantines := w.since(after)
		if len(quarantines) == 0 {
			return fmt.Errorf("%s reports no quarantine", w.name)
		}
		first = quarantines[0]
		return nil
	})
	return first
}

// survive calls fault, which must replace the master of a single node. It checks
// that every worker locks again after one quarantine. For the workers that were
// running before, the cause must be the failover.
func (l *load) survive(what string, fault func()) {
	l.t.Helper()
	running, began := len(l.workers), client.Now()
	fault()
	var resumed []time.Duration
	for i, w := range l.workers {
		q := l.waitForQuarantine(w, began)
		// The event may be reported before the last lease from the old master.
		resumed = append(resumed, l.waitForLock(w, q.At+q.Quarantine.For/2)-began)
		if i < running && q.Quarantine.Cause != node.CauseFailover {
			l.t.Errorf("%s: %s reports %+v, want a failover", what, w.name, *q.Quarantine)
		}
		if _, all := w.since(began); len(all) > 1 {
			l.t.Errorf("%s: %s reports %+v and then %+v, want one quarantine", what, w.name, *q.Quarantine, *all[1].Quarantine)
		}
	}
	first, last := slices.Min(resumed), slices.Max(resumed)
	if first < l.cfg.MaxTTL {
		l.t.Errorf("%s: locking resumed after %v, which is less than MaxTTL", what, first)
	}
	l.t.Logf("%s: next lock after %.1fs; all workers after %.1fs", what, first.Seconds(), last.Seconds())
}

// holds stops the workers and returns all their leases.
func (l *load) holds() (all []history.Hold) {
	l.stop()
	l.running.Wait()
	for i, w := range l.workers {
		holds, _ := w.since(0)
		for _, h := range holds {
			h.Holder = i
			all = append(all, h)
		}
	}
	return all
}

func (l *load) check() {
	v := history.Run{Holds: l.holds()}.Judge()
	for _, fault := range v.Faults() {
		l.t.Error(fault)
	}
	if v.Holds == 0 || v.Fenced != v.Holds {
		l.t.Errorf("checked %d leases and %d fencing tokens", v.Holds, v.Fenced)
	}
}

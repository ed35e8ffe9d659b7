package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// A schedule describes the workload that calls a job at each tick.
type schedule struct {
	once, ensure time.Duration // the hold of Once or the period of Ensure; at most one is set
	notice       time.Duration // Config.Notice
}

func (s schedule) hold() time.Duration { return max(s.once, s.ensure) }

const jobKey = "job"

// outlastsRun reports whether the named key is meant to stay after a job has ended.
func outlastsRun(name string) bool { return strings.HasPrefix(name, prefix+jobKey+":") }

// A jobRun is a call of the job's function.
type jobRun struct {
	client    *client
	succeeded bool
	until     time.Duration // the earliest time at which the job is due again; zero if it is not enforced
	ended     time.Duration // when it ended, if calls that waited for it must skip the job; or else zero
}

var errJobFailed = errors.New("the job failed")

// runSchedule is the workload of a schedule. Ticks are two holds apart.
func (c *worker) runSchedule(d *dice) {
	p := &c.world.plan
	hold := p.schedule.hold()
	late := pick(d, 0, d.between(0, 4*p.Far), d.between(0, hold*9/10))
	for tick := range p.Acts {
		c.sleepUntil(2*hold*time.Duration(tick) + late)
		if c.done() {
			return
		}
		c.callJob(d.about(hold/4, min(20*hold, 2*hold+p.quarantine())), func() error {
			c.sleep(d.about(time.Microsecond, 2*p.beat()))
			return pick(d, nil, nil, errJobFailed)
		})
		if d.chance(0.1) { // it rewrites the records, perhaps while a late host does
			jobs.Status(context.Background(), c.locker, jobKey)
		}
	}
}

// callJob calls the job for one tick, and retries for up to patience.
func (c *worker) callJob(patience time.Duration, work func() error) error {
	w, hold := c.world, c.world.plan.schedule.hold()
	ctx, cancel := c.within(patience)
	defer cancel()
	for begun := w.clockNow(); ; {
		err := c.tryJob(ctx, begun, work)
		if redlock.Ran(err) || !errors.Is(err, redlock.ErrNoQuorum) || ctx.Err() != nil || c.isGone() {
			return err
		}
		failed := w.clockNow()
		c.sleep(hold / 4)
		if w.clockNow()-failed > hold*9/10 {
			begun = w.clockNow() // the process was paused for so long that this is a new call
		}
		w.locked(func() { w.count("job retried") })
	}
}

// tryJob calls Once or Ensure for a tick whose first call was at begun, and checks the result.
func (c *worker) tryJob(ctx context.Context, begun time.Duration, work func() error) error {
	w, s := c.world, c.world.plan.schedule
	call := jobs.Once
	if s.ensure > 0 {
		call = jobs.Ensure
	}
	var run *jobRun
	var started, finished time.Duration
	var held context.Context
	var interruption error
	called := w.clockNow()
	err := call(ctx, c.locker, jobKey, s.hold(), func(_ context.Context, lease *redlock.Lease) error {
		h := c.registerLease(lease, jobKey, called, 0)
		w.locked(func() {
			w.judge.enter(h)
			run, started = w.startRun(c.client, begun, called), w.now
		})
		err := work()
		held, interruption = lease.Context(), context.Cause(ctx)
		valid := held.Err() == nil && interruption == nil
		w.locked(func() {
			run.succeeded, finished = err == nil && valid && !c.gone, w.now
			w.judge.leave(h)
			delete(w.judge.byDigest, h.digest) // it may be renewed until the success is recorded
		})
		return err
	})
	// The next holder may read before a success that is written after the lease has ended.
	released := run != nil && errors.Is(context.Cause(held), redlock.ErrReleased)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case c.gone:
	case redlock.Ran(err) != (run != nil):
		w.violates("wrong cause: %s got %v; the job ran: %t", c.name, err, run != nil)
	case interruption != nil:
		w.count("job interrupted")
		if !errors.Is(err, interruption) {
			w.violates("the job went missing: %s was interrupted, but got %v", c.name, err)
		}
	case run != nil && errors.Is(err, redlock.ErrLost):
		run.succeeded = false // no call may skip the job because of this run
	case s.ensure > 0 && released && run.succeeded && w.isRecorded(stored.JobSuccess, finished):
		run.until, run.ended = earliestEnd(started, s.ensure*9/10), finished
	case errors.Is(err, jobs.ErrSkipped):
		w.count("job skipped")
		if s.ensure > 0 && !slices.ContainsFunc(w.runs, func(r *jobRun) bool { return r.succeeded }) {
			w.violates("the job went missing: %s skipped it, but no run has succeeded", c.name)
		}
	}
	return err
}

// startRun records a run and checks that it is not a repeat. The tick's first call was at
// begun, and its latest at called. w.mu must be held.
func (w *world) startRun(c *client, begun, called time.Duration) *jobRun {
	run := &jobRun{client: c}
	if c.gone {
		return run
	}
	if w.plan.schedule.ensure > 0 {
		begun = w.now
	} else if !slices.ContainsFunc(w.plan.Faults, Fault.damagesRecords) || w.isRecorded(stored.JobStart, called) {
		run.until = earliestEnd(called, w.plan.schedule.once)
	}
	for _, earlier := range w.runs {
		if begun < earlier.until {
			w.violates("%s repeated the job of %s, %v too early", c.name, earlier.client.name, earlier.until-begun)
		}
		if w.now < earliestEnd(earlier.ended, w.now-called) && called < earlier.ended {
			w.violates("%s repeated the job of %s, for which it had waited", c.name, earlier.client.name)
		}
	}
	w.runs = append(w.runs, run)
	return run
}

// earliestEnd returns start+d, less an allowance for fast clocks and rounding.
func earliestEnd(start, d time.Duration) time.Duration { return start + d*99/100 - 2*time.Millisecond }

// damagesRecords reports whether f can make its node lose a record or misstate its age.
func (f Fault) damagesRecords() bool {
	return f.losesData() || f.Kind == "race" || f.Kind == "leap" || f.Kind == "back"
}

// isRecorded reports whether every majority includes a node that no fault damages, and whose
// record was written since the given time. w.mu must be held.
func (w *world) isRecorded(suffix string, since time.Duration) bool {
	lacking := 0
	for _, n := range w.nodes {
		v, _ := n.data.Find(prefix+jobKey+suffix, n.time())
		r, ok := stored.ParseJobRecord(v.Text, time.Duration(v.Until-n.time().UnixMilli())*time.Millisecond)
		if !ok || r.Age > w.now-since+time.Millisecond || slices.ContainsFunc(w.plan.Faults, func(f Fault) bool { return f.Node == n.id && f.damagesRecords() }) {
			lacking++
		}
	}
	return lacking < majority(len(w.nodes))
}

// checkSchedule checks, on healthy nodes, that each of two ticks succeeds exactly once. With
// Ensure, the first run of a tick may fail or crash, and the second tick comes as soon as it is due.
func (w *world) checkSchedule(d *dice) {
	p := &w.plan
	w.awaitRecovery()
	for _, f := range p.Faults {
		if f.Kind == "back" { // it prolongs claims, and a record that no other node has
			w.pass(f.Size)
		}
	}
	pause := max(p.schedule.hold(), p.TTL) * 11 / 10
	for range 2 {
		w.pass(pause)
		var started time.Duration // of the successful run
		hosts, mishap, successes := len(w.liveWorkers(1)), "", 0
		if p.schedule.ensure > 0 && hosts > 1 {
			mishap = pick(d, "", "job failed", "job crashed")
		}
		w.all(func(c *worker) {
			c.callJob(time.Minute, func() error {
				began := w.clockNow()
				c.sleep(max(time.Millisecond, p.schedule.ensure/5))
				w.mu.Lock()
				defer w.mu.Unlock()
				if mishap == "" {
					successes++
					started = began
					return nil
				}
				w.count(mishap)
				if mishap == "job crashed" {
					c.crash()
				}
				mishap = ""
				return errJobFailed
			})
		})
		if successes > 1 {
			w.violates("clients repeated the job on healthy nodes")
		} else if successes == 0 && hosts > 0 {
			w.violates("the job went missing on healthy nodes")
		}
		if p.schedule.ensure > 0 { // allow for slow clocks, and for the record's way to the nodes
			pause = max(0, started+p.schedule.ensure*92/100-w.now) + 4*p.Far + 5*time.Millisecond
		}
	}
}

// watchNotice schedules a check that h's context is canceled notice before its validity ends,
// give or take the error of the client's clock.
func (j *judge) watchNotice(h *hold, notice time.Duration) {
	w, until := j.world, h.until
	w.at(max(w.now+1, until-notice*98/100), h.client.rank(rankJudge), true, func() {
		switch {
		case h.until != until || h.released != 0 || h.crashed || h.client.wasHalted():
		case h.hasEnded():
			w.count("notice given")
		default:
			w.violates("%s got less than %v of notice", h.client.name, notice)
		}
	})
}

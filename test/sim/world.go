package sim

import (
	"container/heap"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// Labels of the independent random streams; see dice.on.
const (
	forPlan uint64 = iota
	forFaults
	forRequest
	forReply
	forBatch
	forWaking
	forHealing
	forResume
	forWork
	forBackoff
	forStore
	forSkew
	forDistance
	forCallers
	forUnidentified
	forIncidents
	forMarker
	forFair
	forRestores
	forProgress
	forSchedule
	forAbsence
	forBestEffort
	forPipeline
	forSlowNode
)

// Ranks order events that are due in the same nanosecond.
const (
	rankFault uint64 = iota
	rankArrive
	rankDrain
	rankReply
	rankLimit
	rankTimer
	rankWorker
	rankJudge
)

// A world is a running simulation inside a testing/synctest bubble. A driver
// goroutine runs the next event on the agenda and then waits until all other
// goroutines block, which makes the order of events deterministic. Simulated
// time comes from the agenda; the bubble's clock never advances.
type world struct {
	plan  Plan
	dice  dice
	start time.Time

	mu      sync.Mutex // guards all simulation state while other goroutines run
	now     time.Duration
	shown   atomic.Int64 // copy of now that clocks read without mu
	agenda  agenda
	planned uint64   // number of events scheduled by at
	due     []*event // events being dispatched; used only by the driver
	parked  []*conn  // connections blocked in Gather
	calm    bool     // fault injection has ended

	nodes   []*node
	clients []*client // indexed by client.place; a replacement takes a crashed client's slot
	workers int       // number of workers still running
	patient int       // number of those workers that are in acquirePatiently

	faultEnds []*func()     // functions that end the started faults; set to nil once called
	over      time.Duration // latest end time of any started fault
	pending   int           // faults not yet started; a scripted run waits for them
	owners    map[redlock.Token]*client
	jobs      []*job         // all leases that were handed over
	runs      []*jobRun      // of the scheduled job, in order
	copies    map[Fault]data // stale copies that faults will load
	markers   int            // number of markers written

	judge  *judge
	turns  *turns // nil unless the plan checks progress
	trace  trace
	counts map[string]int
	events int
	beside int  // see Result.Beside
	hung   bool // the run deadlocked or exceeded mostEvents
	ops    [backend.OpRelease + 1]int
	says   []string
	story  []string
	kept   []Kept
	done   []Done
}

// mostEvents is the number of events after which a run is considered hung. Runs
// that terminate need far fewer.
const mostEvents = 100_000 // and as many more for each manyWaiters clients

// A Result reports the outcome of [Run].
type Result struct {
	Violations []string                   // invariant violations; empty if the run passed
	Trace      uint64                     // order-sensitive hash of all node and worker activity
	Grants     int                        // number of leases granted
	Ops        [backend.OpRelease + 1]int // number of operations executed by nodes, by kind
	Events     int                        // number of simulation events
	Beside     int                        // number of batches sent while another was in flight on the same connection
	Time       time.Duration              // simulated duration of the run
	Faults     map[string]int             // number of faults and other notable events, by name
	Story      []string                   // step results, faults and violations, if Plan.Script is set
	Log        []string                   // detailed event log, if Plan.Verbose is set

	// The remaining fields are filled in only if Plan.Recorded is set.

	Kept     []Kept          // intervals during which nodes stored keys
	Done     []Done          // results of script steps
	Record   []history.Event // history observed by the clients
	Accepted []history.Entry // writes accepted by the fenced store
}

// Run simulates p in a [synctest] bubble. It reports violations in the result
// instead of failing t. Runs of the same plan are identical, except where the
// Go scheduler orders goroutines of one client; see the package comment.
func Run(t *testing.T, p Plan) (r Result) {
	defer func() { // synctest panics if goroutines leak (I9)
		if left := recover(); left != nil {
			r.Violations = append(r.Violations, fmt.Sprint(left))
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(p)
		w.play()
		w.judge.checkHistory()
		r = w.result()
	})
	return r
}

func newWorld(p Plan) *world {
	w := &world{plan: p, dice: dice(mix(p.Seed)), start: time.Now(), counts: map[string]int{}, owners: map[redlock.Token]*client{}, copies: map[Fault]data{}}
	w.judge = newJudge(w)
	if p.checksProgress() {
		w.turns = newTurns(w)
	}
	if p.Mixed || p.checksProgress() || p.bestEffort {
		w.count(p.options())
	}
	for i := range p.Nodes {
		n := newNode(w, i)
		n.wallThen += w.skew(uint64(i))
		n.writeFirstMarker()
		w.nodes = append(w.nodes, n)
	}
	for i := range p.Clients {
		w.clients = append(w.clients, newClient(w, i, 0))
	}
	for _, f := range p.Faults {
		w.planFault(f)
	}
	return w
}

// skew returns the initial error of the wall clock identified by whose.
func (w *world) skew(whose uint64) time.Duration {
	d := w.dice.on(forSkew, whose)
	return pick(&d, -w.plan.Skew, w.plan.Skew, d.between(-w.plan.Skew, w.plan.Skew))
}

// play runs the workload, ends all faults and performs the final checks.
func (w *world) play() {
	for _, c := range w.clients {
		c.start()
	}
	w.drive(func() bool { return w.workloadDone() && (w.plan.Script == nil || w.pending == 0) })
	if d := w.dice.on(forPlan, 2); d.chance(0.5) && w.turns == nil { // let active faults run for their full duration
		w.pass(max(0, w.over-w.now))
		w.drive(w.workloadDone)
	}
	w.heal()
	w.awaitPatientCalls()
	w.epilogue()
}

// drive dispatches events until done returns true or the run hangs. It calls
// done only while all other goroutines are blocked.
func (w *world) drive(done func() bool) {
	for {
		w.settle()
		w.judge.checkEndedLeases()
		for moved := false; !moved; {
			if done() {
				return
			}
			if w.hung {
				return
			}
			if len(w.agenda) == 0 || w.events > mostEvents*(1+w.plan.Clients/manyWaiters) {
				w.hung = true
				w.violates("simulation did not terminate: %d events run, %d pending", w.events, len(w.agenda))
				return
			}
			w.due = w.next(w.due[:0])
			w.dispatch(w.due)
			moved = !w.due[0].quiet
		}
	}
}

// pass runs the simulation for d.
func (w *world) pass(d time.Duration) {
	end := w.now + d
	w.drive(func() bool { return len(w.agenda) == 0 || w.agenda[0].at > end })
	w.setTime(end)
}

// next removes the next event from the agenda and appends it to dst. Timers
// with the same time and rank are taken together, because their order on the
// agenda depends on the Go scheduler and is not reproducible.
func (w *world) next(dst []*event) []*event {
	e := heap.Pop(&w.agenda).(*event)
	dst = append(dst, e)
	for e.timer && len(w.agenda) > 0 && w.agenda[0].at == e.at && w.agenda[0].rank == e.rank {
		dst = append(dst, heap.Pop(&w.agenda).(*event))
	}
	return dst
}

// dispatch advances time and runs the events returned by next, or defers them
// if their client is halted.
func (w *world) dispatch(due []*event) {
	if whose := due[0].whose; whose.isHalted() {
		whose.held = append(whose.held, due...)
		return
	}
	if due[0].at > w.now {
		w.trace.flush()
	}
	w.setTime(due[0].at)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range due {
		w.events++
		e.do()
	}
	if w.plan.Recorded {
		w.recordKeys()
	}
}

// setTime sets the simulated time. Clocks read it without w.mu.
func (w *world) setTime(now time.Duration) {
	w.now = now
	w.shown.Store(int64(now))
}

// settle waits until all other goroutines are blocked. It then wakes the lanes
// waiting in Gather and repeats. Lanes are independent, so they can build their
// batches concurrently.
func (w *world) settle() {
	for {
		synctest.Wait()
		if !w.gather() {
			return
		}
	}
}

// gather wakes the lanes waiting in Gather, except those of halted clients, and
// reports whether it woke any.
func (w *world) gather() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	still := w.parked[:0]
	some := false
	for _, c := range w.parked {
		if c.link.client.isHalted() {
			still = append(still, c)
			continue
		}
		some = true
		c.gathered <- struct{}{}
	}
	w.parked = still
	return some
}

// at schedules do for the given time.
func (w *world) at(at time.Duration, rank uint64, quiet bool, do func()) {
	w.planned++
	w.agenda.set(&event{at: at, rank: rank, nth: w.planned, quiet: quiet, do: do})
}

// after schedules do to run after d.
func (w *world) after(d time.Duration, rank uint64, quiet bool, do func()) {
	w.at(w.now+d, rank, quiet, do)
}

// count increments an entry of Result.Faults.
func (w *world) count(kind string) { w.counts[kind]++ }

// logf appends a line to Result.Log if Plan.Verbose is set.
func (w *world) logf(format string, args ...any) {
	if w.plan.Verbose {
		w.says = append(w.says, fmt.Sprintf("%v ", w.now)+fmt.Sprintf(format, args...))
	}
}

// narrate is like logf, but in a scripted run it also appends the line to
// Result.Story.
func (w *world) narrate(format string, args ...any) {
	if w.plan.Script != nil {
		w.story = append(w.story, fmt.Sprintf("%v ", w.now.Round(time.Millisecond))+fmt.Sprintf(format, args...))
	}
	w.logf(format, args...)
}

// violates records an invariant violation. test/mutants/verdict.go matches the
// text of these messages.
func (w *world) violates(format string, args ...any) {
	v := fmt.Sprintf(format, args...)
	w.judge.violations = append(w.judge.violations, fmt.Sprintf("at %v: %s", w.now, v))
	w.narrate("VIOLATION %s", v)
}

func (w *world) result() Result {
	w.trace.flush()
	r := Result{
		Violations: w.judge.violations, Trace: w.trace.sum, Grants: len(w.judge.holds), Events: w.events, Beside: w.beside, Ops: w.ops,
		Time: w.now, Faults: w.counts, Story: w.story, Log: w.says,
	}
	if w.plan.Recorded {
		r.Record, r.Accepted = w.judge.recorded(), w.judge.store.Log()
		r.Kept, r.Done = w.sortedKept(), w.done
	}
	return r
}

package run

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// parseDrill parses and validates the arguments of the drill command.
func parseDrill(args []string) (settings, error) {
	s := settings{workers: 16, lockers: 3, length: 10 * time.Second, ttl: 2 * time.Second, keys: 4, hold: 5 * time.Millisecond, seed: 1}
	fs := flag.NewFlagSet("drill", flag.ContinueOnError)
	set := s.defineFlags(fs, 100*time.Millisecond)
	cli.IntFlag(fs, &s.lockers, "lockers", 64)
	cli.DurationFlag(fs, &s.nodeTimeout, "node-timeout", time.Millisecond, time.Minute)
	fs.StringVar(&s.schedule, "fault", "", cli.CommaList)
	named := fs.String("preset", "minority", "to combine faults, use -fault")
	parsed, err := cli.ParseFlags(fs, args)
	s.warnings = parsed.Warnings
	if extra, ok := errors.AsType[cli.ArgError](err); ok && s.schedule != "" && timedFault.MatchString(extra.Arg) {
		return s, errors.New("flag -fault: separate faults with commas and no spaces, as in kill:2@3s,heal@6s")
	}
	if err != nil {
		return s, err
	}
	given := parsed.Given
	s.lengthGiven = given["d"]
	if given["fault"] && given["preset"] {
		return s, errors.New("flags -fault and -preset are mutually exclusive")
	}
	if err := s.checkBestEffort(); err != nil {
		return s, err
	}
	if !given["nodes"] {
		*set = []string{"spawn:5"}
	}
	if s.nodes, err = parseDrillNodes((*set)[len(*set)-1]); err != nil {
		return s, fmt.Errorf("flag -nodes: %w", err)
	}
	from := "-fault"
	if !given["fault"] {
		from = "-preset"
		s.schedule, err = nodes.Preset(*named, s.nodes.Count, s.quarantine())
	}
	if err == nil {
		err = s.buildPlan()
	}
	if err != nil {
		return s, fmt.Errorf("flag %s: %w", from, err)
	}
	return s, errors.Join(cli.CheckFraction("hold", s.hold, "half", "ttl", s.ttl, s.ttl/2),
		cli.CheckFraction("node-timeout", s.nodeTimeout, "a quarter", "ttl", s.ttl, s.ttl/4))
}

// timedFault matches an entry of a fault schedule, such as kill:2@3s, but not a URL.
var timedFault = regexp.MustCompile(`^[^/]+@\d`)

// buildPlan parses and validates s.schedule and stores the result in s.plan.
// Unless s.lengthGiven is set, it also derives s.length from the plan.
func (s *settings) buildPlan() (err error) {
	if s.plan, err = nodes.Schedule(s.schedule, s.nodes.Count); err != nil {
		return err
	}
	cannot := nodes.Unplug // spawned processes share the host's network
	if s.nodes.Kind == cli.KindCompose {
		cannot = nodes.Wipe // containers keep their data in a volume
	}
	harm, restarts := false, false
	for _, a := range s.plan {
		switch {
		case a.Fault == cannot:
			can := slices.DeleteFunc(slices.Clone(nodes.Faults), func(f nodes.Fault) bool { return f == cannot })
			return fmt.Errorf("%q: not supported with -nodes %s: want %s", a.Text, s.nodes.Kind, cli.OneOf(can))
		case a.Fault == nodes.Wipe && s.durable:
			return fmt.Errorf("%q: wipe deletes a node's data and cannot be combined with -durable", a.Text)
		case s.lengthGiven && a.At >= s.length:
			return fmt.Errorf("%q: time %v must be less than -d %v: schedule it earlier or increase -d", a.Text, a.At, s.length)
		}
		harm, restarts = harm || a.Fault != nodes.Heal, restarts || a.Fault.Restarts()
	}
	if !s.lengthGiven {
		// Leave time to observe recovery from the last fault.
		s.length = s.plan[len(s.plan)-1].At + s.ttl + 3*time.Second
		losesData := (restarts && !s.durable) || s.flushes()
		if losesData && !s.bestEffort {
			s.length += s.quarantineFor(s.ttl) - s.ttl
		}
	}
	if err := nodes.Choose(s.plan, s.nodes.Count, s.seed); err != nil || harm {
		return err
	}
	return errors.New("schedule has no faults: add one, such as kill:2@3s")
}

// maxExtraLength limits how much a drill's load is prolonged when its last act finishes late.
const maxExtraLength = time.Minute

// lengthAt returns how long the load is to run, given the acts that have finished by now. Without
// -d, it adds the delay of the last planned act to s.length, to keep the full time for recovery.
// The result therefore grows with now until that act has finished.
func (s settings) lengthAt(now time.Duration, acts []nodes.Played) time.Duration {
	if s.lengthGiven {
		return s.length
	}
	last := len(s.plan) - 1
	finished := now
	if last < len(acts) {
		finished = min(now, acts[last].Done)
	}
	late := max(0, finished-s.plan[last].At)
	return s.length + min(late, maxExtraLength)
}

// quarantine returns how long a restarted node cannot vote: zero with -durable or -best-effort.
func (s settings) quarantine() time.Duration {
	if s.durable || s.bestEffort {
		return 0
	}
	return s.quarantineFor(s.ttl)
}

// quarantineFor returns how long a node that may have lost locks cannot vote if Config.MaxTTL is
// maxTTL. As in the library, that is long enough for any such lock to expire: that TTL plus drift,
// rounded up to seconds, plus 1s. With -fenced, it is at least 5s.
func (s settings) quarantineFor(maxTTL time.Duration) time.Duration {
	need := maxTTL + peer.Drift(0).Over(maxTTL)
	need = (need + time.Second - 1).Truncate(time.Second) + time.Second
	if s.fenced {
		need = max(need, 5*time.Second)
	}
	return need
}

// DrillCommand implements the drill command, which checks the lock under load while injecting faults.
func DrillCommand(args []string, c cli.Console) (int, error) {
	s, err := parseDrill(args)
	s.warnings.Print(c)
	if err != nil {
		return 0, err
	}
	return cli.Run(s.json, c, func(ctx context.Context, text io.Writer) (report, error) { return newDrill(s, text).run(ctx) }, report.status), nil
}

// newDrill returns a session for the drill command that prints its report to text.
func newDrill(s settings, text io.Writer) session {
	return session{settings: s, text: text, start: cluster.Start, open: peer.Dial, load: func(ctx context.Context, on testbed, rec *recording, r *report) error {
		return s.runDrill(ctx, on, rec, r, text)
	}}
}

const (
	// keptTTLs is how long a renewed lease is held, as a multiple of the TTL.
	keptTTLs = 3
	// warmUpTimeout limits the wait for the first locks, after any quarantine.
	warmUpTimeout = 20 * time.Second
)

// drillWorkloads returns the phases that a drill runs together. "distinct" and "contended" each get half of the -c
// workers; with -c 1, "contended" is omitted. "kept" adds one worker per locker, which renews a long-lived lease.
func (s settings) drillWorkloads(lockers []peer.Locker) []load.Config {
	all := s.phases()
	all[0].Workers, all[0].Hold = max(1, s.workers/2), s.hold
	all[1].Workers = s.workers - all[0].Workers
	if all[1].Workers == 0 {
		all = all[:1]
	}
	all = append(all, load.Config{
		Name: "kept", Workers: s.lockers, Seed: s.seed + 2, Wait: s.ttl, Hold: keptTTLs * s.ttl, Renew: true,
		Keys: load.SingleKey,
	})
	first := 0
	for i := range all {
		all[i].Lockers, all[i].FirstID = lockers, first
		first += all[i].Workers
	}
	return all
}

// runDrill runs the workloads while injecting the planned faults, then heals all nodes. It adds the
// results to r and the history to rec.
func (s settings) runDrill(ctx context.Context, on testbed, rec *recording, r *report, text io.Writer) error {
	t := timeline{out: text, epoch: time.Now(), feed: on.quarantines, fault: make([]nodes.Fault, len(on.URLs))}
	t.timeLeft = func(now time.Duration) time.Duration { return s.lengthAt(now, t.acts) - now }
	for _, l := range s.drillWorkloads(on.lockers) {
		if s.fenced {
			l.Store = rec.store
		}
		t.phases = append(t.phases, rec.addPhase(l.Start(ctx, t.epoch)))
	}
	acts, calm := make(chan nodes.Played), make(chan struct{})
	playing, stop := context.WithCancel(ctx)
	defer stop()
	steps := 0
	go func() { // exits after healing all nodes
		defer close(acts)
		p := nodes.Player{Nodes: on.Nodes, Plan: s.plan, Epoch: t.epoch, Tell: func(a nodes.Played) { acts <- a }}
		steps = p.Play(playing)
		<-calm
		p.HealAll(ctx)
	}()
	end := t.follow(ctx, s.length, acts, func() { stop(); close(calm) })
	s.length = s.lengthAt(end, t.acts)
	r.Settings.LengthS = s.length.Seconds()

	for _, p := range t.phases {
		summary, err := summarizePhase(p, 0, end)
		if err != nil {
			return err
		}
		r.Phases = append(r.Phases, summary)
		render(text, "phase", summary)
	}
	r.Timeline, r.Quarantines = t.intervals, t.quarantines
	if steps < len(s.plan) && ctx.Err() == nil {
		r.Check.addViolation("only %d of %d faults were injected before the drill ended: increase -d", steps, len(s.plan))
	}
	if err := r.addFaults(t.acts, rec.holds, s, end); err != nil {
		return recordingError(err)
	}
	if s.lockers < 2 || s.workers < 3 {
		r.Check.Advice += "\nexclusion between clients was not tested: that needs at least -lockers 2 and -c 3"
	}
	render(text, "outcome", r.Outcome)
	return nil
}

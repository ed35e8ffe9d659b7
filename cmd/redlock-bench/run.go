package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
	"github.com/quorumlock/quorumlock/internal/history"
)

// parseRun reads the arguments of the run command.
func parseRun(args []string) (settings, error) {
	s := settings{workers: 64, length: 5 * time.Second, ttl: 10 * time.Second, keys: 4, hold: time.Millisecond, seed: 1, lockers: 1}
	fs := flag.NewFlagSet("run", flag.ContinueOnError)
	nodes := s.define(fs, 20*time.Millisecond)
	whole(fs, &s.cycles, "n", 1_000_000_000)
	whole(fs, &s.busy, "busy", 100_000)
	fs.StringVar(&s.history, "history", "", "")
	given, err := parse(fs, args)
	if err != nil {
		return s, err
	}
	if given["d"] && given["n"] {
		return s, errors.New("flags -d and -n: give one of them, a time or a number of cycles")
	}
	if !given["nodes"] {
		*nodes = []string{"embedded:5"}
	}
	if s.nodes, err = parseNodes(*nodes...); err != nil {
		return s, fmt.Errorf("flag -nodes: %w", err)
	}
	if s.nodes.Kind == kindRemote && len(s.rtt) > 0 {
		return s, errors.New("flag -rtt: servers at URLs are as far as they are: want -nodes embedded:N or spawn:N with it")
	}
	return s, most("hold", s.hold, "half", "ttl", s.ttl, s.ttl/2)
}

func runCommand(args []string, c console) (int, error) {
	s, err := parseRun(args)
	if err != nil {
		return 0, err
	}
	return perform(s.json, c, func(ctx context.Context, text io.Writer) (report, error) { return newRun(s, text).run(ctx) }, report.status), nil
}

// newRun is a run of the quorum lock.
func newRun(s settings, text io.Writer) session {
	return session{settings: s, text: text, up: s.nodes.up, open: rival.Dial, load: func(ctx context.Context, on stage, r *report) (history.Run, error) {
		return s.inTurn(ctx, on, r, text)
	}}
}

// inTurn does the phases of a run one after the other, and beside them what -busy says.
func (s settings) inTurn(ctx context.Context, on stage, r *report, text io.Writer) (all history.Run, err error) {
	warmUp(ctx, on.lockers, introPatience) // if it fails, so will the first that counts
	t := timeline{out: text, epoch: time.Now()}
	if s.busy > 0 {
		last := len(on.lockers) - 1
		l := load{lockers: on.lockers[:last], workers: s.busy, try: true, pause: 2 * time.Millisecond}
		busy, end, err := l.beset(ctx, on.lockers[last], t.epoch)
		if err != nil {
			return all, err
		}
		on.lockers = on.lockers[:last]
		defer func() {
			end()
			r.Busy = busy.asBusy()
			say(text, "busy", r.Busy)
		}()
	}
	for _, l := range s.phases() {
		if ctx.Err() != nil {
			break
		}
		l.lockers = on.lockers
		t.crews = []*crew{l.start(ctx, t.epoch)}
		began := t.last
		took := t.follow(ctx, s.length, nil, func() {}) - began
		all.Holds = append(all.Holds, t.crews[0].recorded().Holds...)
		r.Phases = append(r.Phases, t.crews[0].phase(took))
		say(text, "phase", r.Phases[len(r.Phases)-1])
	}
	r.Timeline = t.beats
	if len(all.Holds) == 0 && ctx.Err() == nil {
		r.Check.fault("no lock was to be had, so there was nothing to check")
	}
	return all, nil
}

// endPatience is how long calls may take to return when a load is over.
const endPatience = 200 * time.Millisecond

// phases are the two kinds of load: each worker on keys of its own, and all on a few.
func (s settings) phases() []load {
	own := load{name: "distinct", workers: s.workers, cycles: s.cycles, seed: s.seed, keys: distinct, try: s.rate == 0, rate: s.rate}
	if s.rate > 0 {
		own.wait = s.ttl // what is due is due until it is done
	}
	shared := numbered("shared:", s.keys)
	return []load{own, {
		name: "contended", workers: s.workers, cycles: s.cycles, seed: s.seed + 1,
		keys: func(int) []string { return shared }, wait: s.ttl, hold: s.hold,
	}}
}

// reportBusy is what became of the goroutines that -busy has want one key.
type reportBusy struct {
	Goroutines int               `json:"goroutines"`
	Tries      int64             `json:"tries"`
	Failed     map[string]int64  `json:"failed"` // by failureNames; held is as it should be
	Errors     map[string]string `json:"first_errors,omitempty"`
}

func (c *crew) asBusy() *reportBusy {
	t := count(c.between(0, forever))
	r := &reportBusy{Goroutines: len(c.workers), Tries: t.ok + t.failed, Failed: t.by, Errors: c.firstErrors()}
	delete(r.Errors, failureNames[0])
	return r
}

// beset has so many workers of a load want a key that another locker, which is for nothing
// else, holds until the end.
func (l load) beset(ctx context.Context, holder rival.Locker, epoch time.Time) (c *crew, end func(), err error) {
	in, cancel := context.WithTimeout(ctx, introPatience)
	defer cancel()
	lease, err := holder.Acquire(in, "busy")
	if err != nil {
		return nil, nil, fmt.Errorf("hold the busy key: %w", err)
	}
	if known, is := lease.(rival.Known); is {
		known.KeepAlive()
	}
	l.name, l.keys = "busy", func(int) []string { return []string{"busy"} }
	c = l.start(ctx, epoch)
	return c, func() {
		c.stop(endPatience)
		lease.Release(context.WithoutCancel(ctx))
	}, nil
}

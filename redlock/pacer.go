package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// A pacer decides when and how a waiting call makes its next attempt on a key. A call that gives up
// passes it to the next in the local queue, so that the process keeps its position among the
// waiting processes. It affects only waiting times and order, never safety.
type pacer interface {
	// pause waits until the attempt that follows failed is due.
	pause(ctx context.Context, failed result) error
	// plan adds to the next attempt's plan the node to query first, or the fair queue entry.
	plan(attemptPlan) attemptPlan
	// stop ends the wait, whether or not the key has been acquired.
	stop()
}

func stopPacer(p pacer) {
	if p != nil {
		p.stop()
	}
}

// newPacer returns the pacer that times the attempts on key during t.
func (l *Locker) newPacer(key string, t turn.Turn) pacer {
	if l.cfg.Fair {
		return &fairPacer{locker: l, waiter: l.listener.NewWaiter(l.prefixedKey(key), l.shared)}
	}
	p := &pollingPacer{locker: l, key: key, contenders: turn.NewContenders(l.prefixedKey(key))}
	if t.Yield > 0 || t.Contended {
		// Right after a release, a competitor may have the first node and be on its way to the others.
		justReleased := t.Yield > 0 || t.Idle < turn.Yield+l.nodes.RoundTrip()
		p.contenders.AssumeContended(t, justReleased)
	}
	return p
}

// A pollingPacer is the pacer without Config.Fair. It tracks competing processes, to
// choose the backoff and the node to query first.
type pollingPacer struct {
	locker     *Locker         // the waiting call's Locker, for its backoff, clock and nodes
	key        string          // the key, without the Locker's prefix
	contenders turn.Contenders // what failed attempts have shown about competing processes
	pauses     int             // the number of pauses so far
}

// pause learns about competitors from failed, and sleeps for the resulting backoff.
func (p *pollingPacer) pause(ctx context.Context, failed result) error {
	p.contenders.Learn(pollReplies(failed.err.Votes))
	l := p.locker
	step := p.contenders.BackoffStep
	if l.gate.slots > 0 && errors.Is(failed.err, ErrHeld) {
		step = min(p.pauses, p.pauses*l.gate.slots/gatePollsPerStep)
	}
	p.pauses++
	delay := max(l.cfg.Backoff(step), l.readDelay(failed.valueSize))
	p.contenders.Pause(delay)
	return l.sleep(ctx, delay)
}

// plan chooses the node, if any, that the next attempt queries before the others.
func (p *pollingPacer) plan(plan attemptPlan) attemptPlan {
	nodes := p.locker.nodes
	canVote := func(i int) bool { return nodes.CannotVote(i, p.locker.clock.Now()) == nil }
	if blocker, ok := p.contenders.Blocker(nodes.Len(), canVote, nodes.IsPrompt); ok {
		plan.first, plan.needsFirst = blocker, true
	} else if p.locker.gate.slots == 0 { // the gate's holder has no tie to break
		plan.first = p.contenders.First(nodes.Len(), nodes.CanGoFirst)
	}
	return plan
}

// stop saves the number of competitors for the process's next wait.
func (p *pollingPacer) stop() { p.locker.queue.RecordRivals(p.key, &p.contenders) }

// readDelay returns the minimum delay before retrying a key whose value has size
// bytes: a second per MiB, up to MaxTTL. Each attempt reads the value on the
// connection that all callers share, and application data can be large.
func (l *Locker) readDelay(size int) time.Duration {
	if size < 16<<10 {
		return 0
	}
	return min(time.Duration(size)*time.Second>>20, l.cfg.MaxTTL)
}

// A fairPacer is the pacer of Config.Fair. It keeps the process in the fair queues on the nodes,
// and pauses until the key is reserved for it or the next attempt is otherwise due.
type fairPacer struct {
	locker  *Locker      // the waiting call's Locker, for its backoff, clock and nodes
	waiter  *fair.Waiter // the process's entry in the fair queues
	joined  bool         // the key was contended, so other processes may be waiting too
	outages int          // failed attempts that were not due to contention; sets the backoff
}

// pause returns at once if the next attempt must join the fair queues, and otherwise waits until
// the process may be first in them. During an outage, it leaves them and backs off.
func (p *fairPacer) pause(ctx context.Context, failed result) error {
	l := p.locker
	voters := l.contendingVoters(failed.err.Votes)
	switch {
	case voters == 0:
		// Leave the fair queues: a waiter that cannot get a majority blocks everybody behind it.
		p.stop()
		delay := l.cfg.Backoff(p.outages)
		if p.joined && isUnanswered(failed.err.Votes) {
			// The nodes may be overloaded. Leaving and joining again costs them more than waiting in
			// the queues, so quick retries by all waiters would keep them overloaded.
			delay += min(time.Duration(p.outages)*l.nodeTimeout, fair.MaxPause/2)
		}
		p.outages++
		return l.sleep(ctx, delay)
	case p.waiter.Join():
		p.joined = true
		return l.interruption(ctx)
	}
	if d := l.readDelay(failed.valueSize); d > 0 {
		if err := l.sleep(ctx, d); err != nil {
			return err
		}
	}
	p.waiter.AwaitTurn(ctx, voters, mostCommonHolder(failed.err.Votes))
	return l.interruption(ctx)
}

// plan makes the next attempt carry the process's entry in the fair queues.
func (p *fairPacer) plan(plan attemptPlan) attemptPlan {
	plan.waiter = p.waiter
	return plan
}

// stop removes the process from the fair queues on the nodes.
func (p *fairPacer) stop() { p.waiter.Leave() }

package redlock

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// A pacer decides when and how a process makes its next attempt on a key. It passes from
// a call that gives up to the next, so that the process keeps its place. It affects only
// waiting times and order, never safety.
type pacer interface {
	// pause returns when the attempt after failed is due.
	pause(ctx context.Context, failed result) error
	// plan adapts the plan for that attempt.
	plan(attemptPlan) attemptPlan
	// stop gives up the place, whether or not the key has been acquired.
	stop()
}

func stopPacer(p pacer) {
	if p != nil {
		p.stop()
	}
}

// newPacer returns the pacer for a call whose first attempt on key has failed, or that
// has yielded to other processes.
func (l *Locker) newPacer(key string, yielded bool) pacer {
	if l.cfg.Fair {
		return &fairPacer{locker: l, waiter: l.listener.NewWaiter(l.prefixedKey(key), l.shared)}
	}
	p := &pollingPacer{l, turn.NewContenders(l.prefixedKey(key))}
	if yielded {
		p.contenders.AssumeContended()
	}
	return p
}

// A pollingPacer is the pacer without Config.Fair. It tracks competing processes, to
// choose the backoff and the node to query first.
type pollingPacer struct {
	locker     *Locker
	contenders turn.Contenders
}

func (p *pollingPacer) pause(ctx context.Context, failed result) error {
	p.contenders.Learn(pollReplies(failed.err.Votes))
	l := p.locker
	return l.sleep(ctx, max(l.cfg.Backoff(p.contenders.BackoffStep), l.readDelay(failed.valueSize)))
}

func (p *pollingPacer) plan(plan attemptPlan) attemptPlan {
	nodes := p.locker.nodes
	canVote := func(i int) bool { return nodes.CannotVote(i, p.locker.clock.Now()) == nil }
	plan.first, plan.needsFirst = p.contenders.Blocker(nodes.Len(), canVote, nodes.IsPrompt)
	if !plan.needsFirst {
		plan.first = p.contenders.First(nodes.Len(), nodes.CanGoFirst)
	}
	return plan
}

func (*pollingPacer) stop() {}

// readDelay returns the minimum delay before retrying a key whose value has size
// bytes: a second per MiB, up to MaxTTL. Each attempt reads the value on the
// connection that all callers share, and application data can be large.
func (l *Locker) readDelay(size int) time.Duration {
	if size < 16<<10 {
		return 0
	}
	return min(time.Duration(size)*time.Second>>20, l.cfg.MaxTTL)
}

// A fairPacer is the pacer of Config.Fair. It keeps the process in the nodes' queues and
// pauses until its turn.
type fairPacer struct {
	locker  *Locker
	waiter  *fair.Waiter
	outages int // failures that were not contention
}

func (p *fairPacer) pause(ctx context.Context, failed result) error {
	l := p.locker
	voters := l.contendingVoters(failed.err.Votes)
	switch {
	case voters == 0:
		// A waiter that cannot get a majority would block everybody behind it.
		p.stop()
		p.outages++
		return l.sleep(ctx, l.cfg.Backoff(p.outages-1))
	case p.waiter.Join():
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

func (p *fairPacer) plan(plan attemptPlan) attemptPlan {
	plan.waiter = p.waiter
	return plan
}

func (p *fairPacer) stop() { p.waiter.Leave() }

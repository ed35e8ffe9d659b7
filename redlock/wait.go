package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// waitForKey waits in the Locker's queue for key, and then retries until it
// acquires the key or ctx is done.
func (l *Locker) waitForKey(ctx context.Context, key string, now clock.Instant) result {
	if err := l.beginAcquire(ctx, key); err != nil {
		return failedResult(err)
	}
	defer l.endCall()

	// Wait for the goroutines of this process that came first. If ctx is done
	// during the wait, the error includes their latest failure.
	t := l.queue.Enter(ctx, l.closing, key, l.clock, now)
	r := retrier{locker: l}
	r.previous, _ = t.Latest.(*AttemptError) // shared with other callers
	if t.Latest == turn.ErrHeldLocally {
		r.previous = &heldLocally
	}
	if !t.Mine {
		return interruptedResult(l.outcomeError(ctx, quorum.Short), r.previous)
	}
	var won *Lease
	var pacer pacer
	defer func() { // also if Backoff panics
		if pacer != nil {
			pacer.stop()
		}
		if won == nil || l.shared { // a reader does not hold up the next goroutine
			l.queue.Leave(key)
		} else {
			l.queue.Hold(key, (*holder)(won), won.acquiredAt, won.attempts)
		}
	}()

	plan := attemptPlan{timeout: l.nodeTimeout, first: turn.AllNodes}
	if t.Yield > 0 { // this process has kept the key for long, so let others go first
		if err := l.yield(ctx, t.Yield); err != nil {
			return interruptedResult(err, r.previous)
		}
		plan.first = turn.FirstNode(l.prefixedKey(key), l.nodes.Len())
	}
	try := func() result {
		res := l.attempt(ctx, key, l.clock.Now(), plan)
		won = res.lease
		return res
	}
	return r.run(try, func(failed result) (err error) {
		if r.previous = failed.err; errors.Is(failed.err, ErrTooManyReaders) {
			return errStopRetrying
		}
		l.queue.Fail(key, failed.err)
		if pacer == nil {
			pacer = l.newPacer(key, t.Yield > 0)
		}
		err = pacer.pause(ctx, failed)
		plan = pacer.plan()
		return err
	})
}

// A pacer decides when and how a waiting call makes its next attempt. It affects only
// waiting times and order, never safety.
type pacer interface {
	// pause returns when the attempt after failed is due.
	pause(ctx context.Context, failed result) error
	// plan returns the plan for that attempt.
	plan() attemptPlan
	// stop ends the wait, whether or not the call has acquired the key.
	stop()
}

// newPacer returns the pacer for a call whose first attempt on key has failed.
// yielded reports that the call first paused for other processes.
func (l *Locker) newPacer(key string, yielded bool) pacer {
	if l.cfg.Fair {
		return &queuePacer{locker: l, waiter: l.listener.NewWaiter(l.prefixedKey(key), l.shared)}
	}
	p := &pollingPacer{l, turn.NewContenders(l.prefixedKey(key))}
	if yielded {
		p.contenders.Expect(l.nodes.Len())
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
	holders := make([]string, len(failed.err.Votes))
	for i, v := range failed.err.Votes {
		holders[i] = v.Holder
	}
	p.contenders.Learn(holders, enoughVoted(failed.err.Votes))
	l := p.locker
	return l.sleep(ctx, max(l.cfg.Backoff(p.contenders.Failures), l.readDelay(failed.valueSize)))
}

func (p *pollingPacer) plan() attemptPlan {
	return attemptPlan{timeout: p.locker.nodeTimeout, first: p.contenders.First}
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

// A queuePacer is the pacer of Config.Fair. It keeps the call in the nodes' queues and
// pauses until its turn.
type queuePacer struct {
	locker  *Locker
	waiter  *fair.Waiter
	outages int // failures that were not contention
}

func (p *queuePacer) pause(ctx context.Context, failed result) error {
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

func (p *queuePacer) plan() attemptPlan {
	return attemptPlan{timeout: p.locker.nodeTimeout, first: turn.AllNodes, waiter: p.waiter}
}

func (p *queuePacer) stop() { p.waiter.Leave() }

// sleep waits for d. It returns an error if ctx is done or the Locker is closed
// first.
func (l *Locker) sleep(ctx context.Context, d time.Duration) error {
	if err := l.interruption(ctx); err != nil || d <= 0 {
		return err
	}
	timer := l.clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return nil
	case <-l.closing:
		return ErrClosed
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// interruption returns an error if ctx is done or the Locker is closing.
func (l *Locker) interruption(ctx context.Context) error {
	switch {
	case ctx.Err() != nil:
		return contextError(ctx)
	case l.isClosing():
		return ErrClosed
	}
	return nil
}

// yield pauses for d so that other processes can acquire a key. It uses at most
// half of ctx's remaining time, so the caller can still get a key that is free.
func (l *Locker) yield(ctx context.Context, d time.Duration) error {
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/2)
	}
	return l.sleep(ctx, d)
}

// awaitSignal waits for c to be closed. It returns an error if ctx is done or
// the Locker is closed first.
func (l *Locker) awaitSignal(ctx context.Context, c <-chan struct{}) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	case <-l.closing:
		return ErrClosed
	}
}

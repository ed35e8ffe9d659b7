package redlock

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// waitForKey waits in the Locker's queue for key, and then retries until it
// acquires the key or ctx is done.
//
// Without Config.Fair, a process that keeps reacquiring a key pauses so that others can
// get it: after serving its own queued goroutines if it has seen others compete, and
// otherwise once a second. The pause lasts 16 ms for each second that the process held
// the key, at least 16 ms and at most 250 ms. While the lock keeps changing holders, an
// attempt queries one node first, and the rest only if that node grants.
func (l *Locker) waitForKey(ctx context.Context, key string, now clock.Instant) result {
	if err := l.beginAcquire(ctx, key); err != nil {
		return failedResult(err)
	}
	defer l.endCall()

	// Wait for the goroutines of this process that came first. If ctx is done
	// during the wait, the error includes their latest failure.
	caller := turn.Caller{Key: key, Reads: l.shared, Stop: l.closing, Clock: l.clock}
	t := l.queue.Enter(ctx, caller, now)
	for t.InGroup {
		var res result
		res, t = l.attemptInGroup(ctx, caller, t)
		if res.lease != nil {
			return l.registerLease(res)
		}
	}
	if !t.Mine {
		return interruptedResult(l.outcomeError(ctx, quorum.Short), latestFailure(t.LastFailure))
	}
	return l.takeTurn(ctx, key, t)
}

// latestFailure returns the failure that a [turn.Turn.LastFailure] stands for, or nil. It is
// shared with other callers.
func latestFailure(latest error) *AttemptError {
	if latest == turn.ErrHeldLocally {
		return &heldLocally
	}
	failure, _ := latest.(*AttemptError)
	return failure
}

// takeTurn makes attempts on key until one succeeds or ctx is done, and ends turn t.
func (l *Locker) takeTurn(ctx context.Context, key string, t turn.Turn) result {
	r := retrier{locker: l, previous: latestFailure(t.LastFailure)}
	pacer, _ := t.Wait.(pacer)
	var won *Lease
	var wasted bool
	defer func() { l.passTurn(key, won, pacer, wasted) }() // also if Backoff panics

	if t.Released != nil {
		l.awaitPreviousRelease(ctx, t.Released)
	}
	if t.Queued || t.Yield > 0 { // yield if this process has kept the key for long
		if err := l.yield(ctx, t.Yield); err != nil {
			return interruptedResult(err, r.previous)
		}
	}
	if (t.Yield > 0 || t.Contended) && pacer == nil {
		pacer = l.newPacer(key, t.Yield > 0)
	}
	try := func() result {
		res := l.attemptInTime(ctx, key, l.planAttempt(pacer))
		won = res.lease
		wasted = res.interrupted && r.failures == 0
		return res
	}
	slowAttempts := 0
	return r.run(try, func(failed result) error {
		r.previous = failed.err
		if errors.Is(failed.err, ErrTooManyReaders) {
			waited := t.LastFailure != nil || r.failures > 0
			retry := l.recordReadersFull(key, waited)
			if !retry {
				return errStopRetrying
			}
		}
		l.queue.Fail(key, failed.err)
		if pacer == nil {
			pacer = l.newPacer(key, false)
		}
		if failed.lateGrantTime > 0 {
			// The attempt kept the key from everybody, and the next may do so too.
			pacer.stop()
			slowAttempts++
			if slowAttempts > 1 {
				return l.sleep(ctx, failed.lateGrantTime<<min(slowAttempts-1, maxLateGrantShift))
			}
		}
		return pacer.pause(ctx, failed)
	})
}

// maxLateGrantShift limits the pause after attempts that were too slow to 16 times their duration.
const maxLateGrantShift = 4

// planAttempt returns the plan for an attempt of a waiting call. p may be nil.
func (l *Locker) planAttempt(p pacer) attemptPlan {
	plan := attemptPlan{timeout: l.nodeTimeout, first: turn.AllNodes}
	if p != nil {
		plan = p.plan(plan)
	}
	return plan
}

// passTurn ends the caller's turn for key. won is its lease, and p its pacer; either may
// be nil. wasted means that it had no time to finish an attempt.
func (l *Locker) passTurn(key string, won *Lease, p pacer, wasted bool) {
	switch {
	case won == nil:
		if !l.queue.GiveUp(key, p, wasted) {
			stopPacer(p)
		}
	case l.shared:
		l.admitReaders(key, p)
	default:
		stopPacer(p)
		l.queue.Hold(key, (*holder)(won), won.acquiredAt, won.attempts)
	}
}

// attemptInTime makes an attempt on key, unless the nodes are too slow for it. Such an
// attempt would fail, but keep the key from other clients until it has been undone.
func (l *Locker) attemptInTime(ctx context.Context, key string, plan attemptPlan) result {
	if l.areNodesTooSlow(ctx) {
		if res := l.checkLatency(ctx, key); res.err != nil {
			return res
		}
	}
	start := l.clock.Now()
	res := l.attempt(ctx, key, start, plan)
	l.recordUnanswered(res, start)
	return res
}

// recordUnanswered informs areNodesTooSlow if an attempt that began at start has ended
// without replies from a majority.
func (l *Locker) recordUnanswered(res result, start clock.Instant) {
	if res.err != nil && isUnanswered(res.err.Votes) {
		l.nodes.RecordUnanswered(l.clock.Now().Lower(start))
	}
}

// checkLatency measures whether the nodes are still too slow, and returns a failure if so. It
// extends key with a new token, which changes nothing and needs no further permission.
func (l *Locker) checkLatency(ctx context.Context, key string) result {
	op := Op{Kind: OpExtend, Key: l.prefixedKey(key), Token: newToken(), TTL: l.ttl}
	outcome, cast := l.nodes.Start(round.Spec{Op: op, Start: l.clock.Now(), Timeout: l.nodeTimeout}).Wait(ctx)
	votes := l.exportVotes(cast)
	if l.interruption(ctx) == nil && !isUnanswered(votes) {
		l.nodes.RecordAnswered()
		if outcome == quorum.Short || !l.nodes.AreTooSlow(l.nodeTimeout, l.nodeTimeout) { // an attempt describes an outage better
			return result{}
		}
	}
	return l.failedLatencyCheck(ctx, votes)
}

// areNodesTooSlow reports whether an attempt is unlikely to finish within NodeTimeout and
// before ctx's deadline.
func (l *Locker) areNodesTooSlow(ctx context.Context) bool {
	left := l.nodeTimeout
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	return l.nodes.AreTooSlow(l.nodeTimeout, left)
}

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
		return &queuePacer{locker: l, waiter: l.listener.NewWaiter(l.prefixedKey(key), l.shared)}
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

// A queuePacer is the pacer of Config.Fair. It keeps the process in the nodes' queues and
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

func (p *queuePacer) plan(plan attemptPlan) attemptPlan {
	plan.waiter = p.waiter
	return plan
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

// maxReleaseWait limits awaitPreviousRelease, because the release may be waiting for a hung node. By then it has been
// sent, so the next acquire takes a round trip of its own.
const maxReleaseWait = time.Millisecond

// awaitPreviousRelease waits until released is closed, maxReleaseWait has passed or ctx is done.
func (l *Locker) awaitPreviousRelease(ctx context.Context, released <-chan struct{}) {
	timer := l.clock.NewTimer(maxReleaseWait)
	defer timer.Stop()
	select {
	case <-released:
	case <-timer.C():
	case <-ctx.Done():
	}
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

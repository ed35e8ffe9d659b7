package redlock

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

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

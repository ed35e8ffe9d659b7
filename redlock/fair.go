package redlock

import (
	"context"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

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

// contendingVoters returns the nodes that could have granted a failed attempt. The set
// is empty unless they are a majority and another client was in the way.
func (l *Locker) contendingVoters(votes []Vote) (voters fair.NodeSet) {
	var denied bool
	now := l.clock.Now()
	for i, v := range votes {
		denied = denied || v.Vote == quorum.Denied
		if (v.Vote == quorum.Granted || v.Vote == quorum.Denied || v.Err == round.ErrNotAwaited) && l.nodeError(i, now) == nil {
			voters = voters.With(i)
		}
	}
	if !denied || voters.Len() < quorum.Majority(len(votes)) {
		return 0
	}
	return voters
}

// mostCommonHolder returns the holder that most votes name, or "" if they name none.
func mostCommonHolder(votes []Vote) (holder string) {
	count := make(map[string]int)
	for _, v := range votes {
		if v.Holder != "" && !v.Reserved {
			if count[v.Holder]++; count[v.Holder] > count[holder] {
				holder = v.Holder
			}
		}
	}
	return holder
}

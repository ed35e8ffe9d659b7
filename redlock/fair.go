package redlock

import (
	"context"
	"math/bits"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const (
	// A waiter that will be notified still makes an attempt now and then, to keep its
	// entry and to get past holders and waiters that have stopped.
	pausePerWaiter = 500 * time.Millisecond
	maxQueuedPause = 2 * time.Second

	// partialBackoff is added to the argument of Config.Backoff for a waiter that has lost a
	// subscription, or that only a minority has notified. Usually the other notifications
	// are about to arrive.
	partialBackoff = 4

	maxTicket = 1 << 52 // leaves room below 2^53, where Lua's numbers lose precision
)

// A queuePacer is the pacer of Config.Fair. It keeps the call in the nodes' queues and
// pauses until its turn. The queues decide only when the call makes an attempt.
type queuePacer struct {
	locker  *Locker
	key     string
	place   *place // nil while the call is not in the queues
	outages int    // failures that were not contention

	// repeats counts the attempts since ahead or holder last changed.
	repeats int
	ahead   int
	holder  string
}

func newQueuePacer(l *Locker, key string, _ bool) pacer { return &queuePacer{locker: l, key: key} }

func (p *queuePacer) pause(ctx context.Context, failure *AttemptError) error {
	l := p.locker
	voters := l.contendingVoters(failure.Votes)
	switch {
	case voters == 0:
		// A waiter that cannot get a majority would block everybody behind it.
		p.stop()
		p.outages++
		return l.sleep(ctx, l.cfg.Backoff(p.outages-1))
	case p.place == nil:
		p.place = l.listener.newPlace(min(max(l.clock.Now().Wall().UnixMicro(), 1), maxTicket))
		return l.interruption(ctx)
	}
	if d := l.readDelay(failure.valueSize); d > 0 {
		if err := l.sleep(ctx, d); err != nil {
			return err
		}
	}
	return p.awaitTurn(ctx, voters, mostCommonHolder(failure.Votes))
}

func (p *queuePacer) plan() pollPlan {
	return pollPlan{limit: p.locker.nodeTimeout, first: turn.AllNodes, place: p.place}
}

// awaitTurn waits until the next attempt is due. voters are the nodes that could grant it.
func (p *queuePacer) awaitTurn(ctx context.Context, voters nodeSet, holder string) error {
	l, begun, s := p.locker, p.locker.clock.Now(), p.place.status()
	if p.repeats++; s.ahead != p.ahead || holder != "" && holder != p.holder {
		p.repeats, p.ahead, p.holder = 0, s.ahead, holder
	}
	majority := quorum.Majority(len(l.lanes))
	var delay time.Duration
	if s.ahead > 0 && (s.listening&voters).len() >= majority {
		// The seed differs between waiters, and is reproducible under a simulated clock.
		random := rand.New(rand.NewPCG(uint64(begun.Wall().UnixNano()), uint64(s.ticket)))
		delay = time.Duration(random.Int64N(int64(min(time.Duration(s.ahead)*pausePerWaiter, maxQueuedPause))))
	} else {
		delay = l.cfg.Backoff(p.repeats + bits.Len(uint(s.ahead)))
	}
	timer := l.clock.NewTimer(max(delay, 1))
	defer timer.Stop()
	for shortened := false; ; s = p.place.status() {
		switch notified := (s.notified & voters).len(); {
		case s.outdated || notified >= majority:
			return l.interruption(ctx)
		case (notified > 0 || s.unsubscribed) && !shortened:
			// If the queues differ, no waiter may be first on a majority. Attempts repair
			// them; without one, everybody would wait for the reservations to expire. The
			// delay prevents a busy loop if attempts keep breaking connections.
			shortened = true
			if d := l.cfg.Backoff(p.repeats + partialBackoff); d < delay-l.clock.Now().Lower(begun) {
				timer.Reset(max(d, 1))
			}
		}
		select {
		case <-p.place.changed:
		case <-timer.C():
			return nil
		case <-ctx.Done():
			return contextError(ctx)
		case <-l.closing:
			return ErrClosed
		}
	}
}

// stop leaves the queues without waiting for the replies. An entry that it misses
// delays the next waiter, as that of a paused process does.
func (p *queuePacer) stop() {
	if p.place == nil {
		return
	}
	l, id := p.locker, p.place.id
	l.listener.removePlace(p.place)
	p.place = nil
	op := &Op{Kind: OpRelease, Key: l.prefixedKey(p.key), Token: newToken(), Fair: true, Shared: l.shared, Waiter: &node.Waiter{ID: id}}
	now := l.clock.Now()
	for _, node := range l.lanes {
		node.Submit(&lane.Call{Op: op}, now)
	}
}

// contendingVoters returns the nodes that could have granted a failed attempt. The set
// is empty unless they are a majority and another client was in the way.
func (l *Locker) contendingVoters(votes []Vote) (voters nodeSet) {
	var denied bool
	now := l.clock.Now()
	for i, v := range votes {
		denied = denied || v.Vote == quorum.Denied
		if (v.Vote == quorum.Granted || v.Vote == quorum.Denied || v.Err == errNotAwaited) && l.nodeError(i, now) == nil {
			voters = voters.with(i)
		}
	}
	if !denied || voters.len() < quorum.Majority(len(votes)) {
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

// A nodeSet has one bit for each node.
type nodeSet uint16

func (s nodeSet) with(i int) nodeSet { return s | 1<<i }
func (s nodeSet) has(i int) bool     { return s&(1<<i) != 0 }
func (s nodeSet) len() int           { return bits.OnesCount16(uint16(s)) }

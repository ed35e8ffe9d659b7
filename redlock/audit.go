package redlock

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// Audit asks every node what it is, and says which may vote, which may not and
// why, and what is wrong with them or with the set of them. It is for start-up,
// for an alarm that runs now and then, and for the person who looks.
//
// Each node is asked on a connection of its own, which tries commands that change
// nothing on a key that nobody uses; the lock's own work is not disturbed. A node
// that does not answer is part of the report: it is given its dial timeout, and a
// second, or twice NodeTimeout if that is more, from then on. The error is ctx's if
// that is done first, or ErrClosed; there is no report then.
func (l *Locker) Audit(ctx context.Context) (*Report, error) {
	if !l.beginCall() {
		return nil, fmt.Errorf("audit: %w", ErrClosed)
	}
	defer l.endCall()
	if ctx.Err() != nil {
		return nil, fmt.Errorf("audit: %w", contextError(ctx))
	}
	// Nodes are not told ctx's deadline, lest they end a moment before it does,
	// and that looks like their own fault.
	asking, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	key := l.prefixedKey("audit:" + string(newToken()))

	type reply struct {
		node  int
		facts *Facts
		err   error
	}
	came := make(chan reply, len(l.lanes))
	for i, lane := range l.lanes {
		// Close waits for these. Audit does not: a dialer that heeds no context
		// must not keep its caller.
		l.group.Go(func() error {
			facts, err := l.fetchFacts(asking, lane.Node, key)
			came <- reply{i, facts, err}
			return nil
		})
	}
	answers := make([]audit.Answer, len(l.lanes))
	for range l.lanes {
		select {
		case r := <-came:
			answers[r.node] = l.auditAnswer(r.node, r.facts, r.err)
		case <-ctx.Done():
			return nil, fmt.Errorf("audit: %w", contextError(ctx))
		case <-l.closing:
			return nil, fmt.Errorf("audit: %w", ErrClosed)
		}
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("audit: %w", contextError(ctx))
	}
	return audit.Judge(answers, l.auditRules()), nil
}

// fetchFacts asks one node for its facts.
func (l *Locker) fetchFacts(ctx context.Context, n Node, key string) (*Facts, error) {
	patience := max(redisnode.DialTimeout, 2*l.nodeTimeout)
	conn, err := n.Connect(ctx, 2*patience) // a call that takes longer than patience ends otherwise
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	inTime, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// A call on it ends with its socket, not with a context.
	defer context.AfterFunc(inTime, func() { conn.Close() })()
	facts, err := conn.Facts(inTime, key, l.clock)
	var slow net.Error
	if err != nil && (inTime.Err() != nil || errors.As(err, &slow) && slow.Timeout()) {
		return nil, fmt.Errorf("nothing within %v: %w", patience, err)
	}
	return facts, err
}

// auditAnswer puts what node i says of itself, or why it does not, beside what was seen of it.
func (l *Locker) auditAnswer(i int, facts *Facts, err error) audit.Answer {
	standing := l.nodeError(i, l.clock.Now())
	return audit.Answer{
		Node: l.lanes[i].Node.String(), Facts: facts, Err: err, Standing: standing,
		Hung: errors.Is(standing, lane.ErrStalled), Barred: errors.Is(standing, protocol.ErrNoVoter),
		Met: l.lanes[i].WasMet(), Run: l.voters.Met(i),
	}
}

func (l *Locker) auditRules() audit.Rules {
	return audit.Rules{Rules: l.cfg.votingRules(), NodeTimeout: l.nodeTimeout, Prefixed: l.cfg.KeyPrefix != ""}
}

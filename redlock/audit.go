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

// Audit checks the configuration and health of all nodes. The report lists
// which nodes count toward the quorum, why the others do not, and any problems
// with a node or with the whole set. Call it at startup, from periodic
// monitoring, or when troubleshooting.
//
// Audit does not interfere with locking. It opens a separate connection to each
// node and tests permissions with harmless commands on an unused key. Each node
// has its dial timeout to connect, and then the longer of 1 s and twice
// [Config.NodeTimeout] to reply. An unresponsive node is a finding, not an
// error.
//
// Audit may be called every few seconds. If a Redis node rejects a command that
// locking does not need, such as CONFIG GET, Audit reports that result for five
// minutes, or until the node restarts, before it sends the command again.
//
// If ctx is done or the Locker is closed, Audit returns no report and an error
// that wraps ctx's error or [ErrClosed].
func (l *Locker) Audit(ctx context.Context) (*Report, error) {
	if !l.beginCall() {
		return nil, &lockerError{"audit", ErrClosed}
	}
	defer l.endCall()
	if ctx.Err() != nil {
		return nil, &lockerError{"audit", contextError(ctx)}
	}
	// Hide ctx's deadline from the nodes. Otherwise a query could time out just
	// before ctx is done and be reported as a node failure.
	asking, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	key := l.prefixedKey("audit:" + string(newToken()))

	type reply struct {
		node  int
		facts *Facts
		err   error
	}
	came := make(chan reply, len(l.lanes))
	for i, n := range l.audited {
		// Close waits for these goroutines. Audit does not, so that a dialer
		// that ignores its context cannot block the caller.
		l.group.Go(func() error {
			facts, err := l.fetchFacts(asking, n, key)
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
			return nil, &lockerError{"audit", contextError(ctx)}
		case <-l.closing:
			return nil, &lockerError{"audit", ErrClosed}
		}
	}
	if ctx.Err() != nil {
		return nil, &lockerError{"audit", contextError(ctx)}
	}
	return audit.Judge(answers, l.auditRules()), nil
}

// fetchFacts queries n for its facts on a new connection.
func (l *Locker) fetchFacts(ctx context.Context, n Node, key string) (*Facts, error) {
	patience := max(redisnode.DialTimeout, 2*l.nodeTimeout)
	conn, err := n.Connect(ctx, 2*patience) // doubled so that the timeout below fires first
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	inTime, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// Only closing the socket interrupts a call on conn.
	defer context.AfterFunc(inTime, func() { conn.Close() })()
	facts, err := conn.Facts(inTime, key, l.clock)
	var slow net.Error
	if err != nil && (inTime.Err() != nil || errors.As(err, &slow) && slow.Timeout()) {
		return nil, fmt.Errorf("no reply within %v: %w", patience, err)
	}
	return facts, err
}

// auditAnswer combines the result of fetchFacts for node i with the state that
// the Locker has observed for that node.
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

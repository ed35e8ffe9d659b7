package round

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/node"
)

var errNothingToSend = errors.New("not sent a request")

// SendPerNode sends ops[i] to node i, in order, and returns each node's vote on its last
// operation. It waits for all of them, until timeout has passed since start. It skips a node
// that has no operations, or has already been silent for timeout.
//
// The operations create no [TokenTracker], so nothing undoes them.
func (n *Nodes) SendPerNode(ctx context.Context, ops [][]node.Op, start clock.Instant, timeout time.Duration) []Result {
	r := new(Round)
	r.init(n, &Spec{Start: start, Timeout: timeout, Goal: AllVoted}, nil)
	for i, ops := range ops {
		switch last := len(ops) - 1; {
		case last < 0:
			r.skipNode(i, errNothingToSend)
		case n.lanes[i].Silence(start) >= timeout && n.Unavailable(i, start) == nil:
			r.skipNode(i, ErrSilent)
		default:
			for k := range last {
				n.lanes[i].Submit(&lane.Request{Op: &ops[k]}, start)
			}
			r.op.Kind = ops[last].Kind // for hasQuorum
			r.requests[i].Op = &ops[last]
			r.send(i)
		}
	}
	_, votes := r.Wait(ctx)
	return votes
}

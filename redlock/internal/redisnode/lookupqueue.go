package redisnode

import (
	"context"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// A lookupQueue ends the lookups that a closed Locker has left in the application's client.
// While the sentinels hang, go-redis runs them one at a time, and its Close waits for all.
//
// They are canceled only once one of them has failed. If Close itself canceled them, a series
// of short-lived Lockers would never let go-redis abandon a silent sentinel.
type lookupQueue struct {
	lockerClosed <-chan struct{}
	ended        context.Context
	end          context.CancelFunc
}

// EndLookupsAfter gives n, an unused result of [Bind], a channel that is closed with its Locker.
func EndLookupsAfter(n node.Node, closed <-chan struct{}) {
	// Naming *redisNode here would link go-redis into programs without Redis nodes.
	if r, ok := n.(interface{ endLookupsAfter(<-chan struct{}) }); ok {
		r.endLookupsAfter(closed)
	}
}

func (n *redisNode) endLookupsAfter(closed <-chan struct{}) {
	ended, end := context.WithCancel(context.Background())
	n.lookups = &lookupQueue{closed, ended, end}
}

// queued returns a function that calls ask as one of q's lookups. If q is nil, it returns ask.
func queued[T any](q *lookupQueue, ask func(context.Context) (T, error)) func(context.Context) (T, error) {
	if q == nil {
		return ask
	}
	return func(ctx context.Context) (T, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(q.ended, cancel)()
		value, err := ask(ctx)
		if err != nil {
			select {
			case <-q.lockerClosed:
				q.end()
			default:
			}
		}
		return value, err
	}
}

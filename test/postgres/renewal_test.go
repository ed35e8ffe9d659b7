package postgres

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/idempotency"
)

// A fastForwardClock stands still until start is closed. From then on, each
// timer advances it and fires immediately.
type fastForwardClock struct {
	clock.Clock
	start   chan struct{}
	elapsed atomic.Int64
}

func newFastForwardClock() *fastForwardClock {
	c, epoch := &fastForwardClock{start: make(chan struct{})}, time.Now()
	c.Clock = clock.NewSkewedOn(func() time.Time { return epoch.Add(time.Duration(c.elapsed.Load())) }, 1)
	return c
}

func (c *fastForwardClock) NewTimer(d time.Duration) clock.Timer {
	<-c.start
	c.elapsed.Add(int64(d))
	return c.Clock.NewTimer(0)
}

// The transaction stays open for the whole ExecTimeout, 30 seconds on the
// Guard's clock. Above READ COMMITTED, it fails if it spans a renewal.
func TestCompleteTxInLongTransaction(t *testing.T) {
	for name, c := range map[string]struct {
		level    sql.IsolationLevel
		lease    time.Duration
		conflict bool
	}{
		"read committed":                  {sql.LevelReadCommitted, 0, false},
		"repeatable read":                 {sql.LevelRepeatableRead, 0, true},
		"serializable":                    {sql.LevelSerializable, 0, true},
		"repeatable read with long lease": {sql.LevelRepeatableRead, 2 * time.Minute, false},
		"serializable with long lease":    {sql.LevelSerializable, 2 * time.Minute, false},
	} {
		t.Run(name, func(t *testing.T) {
			db, s := newStore(t, orders)
			fast := newFastForwardClock()
			g := guard(t, s, idempotency.Config{Lease: c.lease, StoreTimeout: 10 * time.Second, Clock: fast})
			_, info, err := g.Do(t.Context(), orderRequest, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
				result, err := insertOrder(t, db, s, c.level, func(*sql.Tx) {
					close(fast.start)
					<-ctx.Done()
					wantErr(t, "end of the execution", context.Cause(ctx), context.DeadlineExceeded)
				})(ctx, ex)
				if !c.conflict {
					return result, err
				}
				if sqlState(err) != serialization || errors.Is(err, idempotency.ErrLeaseLost) {
					t.Fatalf("got %v, want SQLSTATE %s", err, serialization)
				}
				for _, want := range []string{"lease renewal", "READ COMMITTED", "four times ExecTimeout"} {
					if !strings.Contains(err.Error(), want) {
						t.Errorf("error %q does not mention %q", err, want)
					}
				}
				return insertOrder(t, db, s, c.level, nil)(ctx, ex) // a short transaction succeeds
			})
			if n := queryInt(t, db, howMany); err != nil || !info.Stored || n != 1 {
				t.Errorf("%+v, %v, %d orders; want 1 stored order", info, err, n)
			}
		})
	}
}

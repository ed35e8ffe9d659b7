package shoptest

import (
	"context"
	"database/sql"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestDuplicateWaitsForOriginal(t *testing.T) {
	for name, test := range map[string]struct {
		err    error
		status int
		text   string
	}{
		"succeeds":    {nil, 201, "o1"},
		"fails":       {io.ErrUnexpectedEOF, 201, "o1"},
		"is rejected": {shop.NewProblem(409, "sold-out", "rejected"), 409, "#sold-out"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testConfig(t)
				c.Lease = time.Second
				slow := newShop(t, beforePlace(c, func(shop.Order) error {
					time.Sleep(9 * time.Second)
					return test.err
				}))
				go postOrder(slow, "req-001", oneItem)
				synctest.Wait()
				wantResponse(t, postOrder(newShop(t, c), "req-001", oneItem), test.status, test.text)
			})
		})
	}
}

func TestDuplicateOutwaitsLeaseOfCrashedOriginal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testConfig(t)
		c.Lease = 2 * time.Minute
		s := newShop(t, c)
		claimAndCrash(t, s, "req-001")
		wantResponse(t, postOrder(s, "req-001", oneItem), 201, "o1")
	})
}

func TestDuplicateGets202AfterWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testConfig(t)
		s := newShop(t, c)
		c.Lease = time.Hour
		claimAndCrash(t, newShop(t, c), "req-001")
		wantResponse(t, postOrder(s, "req-001", oneItem), 202, "#in-progress")
	})
}

// failCommits returns a copy of c whose commits have an unknown outcome.
func failCommits(c shop.Config) shop.Config {
	c.CompleteTx = func(context.Context, *sql.Tx, *idempotency.Execution, idempotency.Result) error {
		return io.ErrUnexpectedEOF
	}
	return c
}

func TestPromptRetryResolvesUnknownCommit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testConfig(t)
		wantResponse(t, postOrder(newShop(t, failCommits(c)), "req-001", oneItem), 503, "#database-unavailable")
		time.Sleep(10 * time.Millisecond)
		wantResponse(t, postOrder(newShop(t, c), "req-001", oneItem), 201, "CREATED")
	})
}

func TestWaitOutlastsRunningOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, beforePlace(testConfig(t), func(shop.Order) error {
			time.Sleep(time.Second)
			return nil
		}))
		go postOrder(s, "req-001", oneItem)
		synctest.Wait()
		began := time.Now()
		if err := s.Wait(t.Context()); err != nil || time.Since(began) < time.Second {
			t.Errorf("Wait = %v after %v, want nil after 1s", err, time.Since(began))
		}
	})
}

func TestKeylessOrderIsReplayedOnlyWithinWindow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := beforePlace(testConfig(t), func(o shop.Order) error {
			if o.Key != "" {
				t.Errorf("Order.Key = %q, want none, so that the index of open orders applies", o.Key)
			}
			return nil
		})
		for _, click := range []struct {
			after time.Duration
			order string
		}{{0, "o1"}, {150 * time.Millisecond, "o1"}, {2800 * time.Millisecond, "o1"}, {100 * time.Millisecond, "o2"}} {
			time.Sleep(click.after)
			wantResponse(t, postOrder(newShop(t, c), "", oneItem), 201, click.order)
		}
	})
}

func TestKeylessUnknownCommitBlocksSecondClick(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, failCommits(testConfig(t)))
		wantResponse(t, postOrder(s, "", oneItem), 503, "check the Location URL")
		time.Sleep(150 * time.Millisecond)
		wantResponse(t, postOrder(s, "", oneItem), 409, "#outcome-unknown")
	})
}

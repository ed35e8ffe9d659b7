package redlocktest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// shop is an example service that uses a lock to serialize the orders for each
// item.
type shop struct {
	locks *redlock.Locker
	stock map[string]int
}

var errSoldOut = errors.New("sold out")

func (s *shop) sell(ctx context.Context, item string, work time.Duration) error {
	return s.locks.Do(ctx, "stock:"+item, func(ctx context.Context, _ *redlock.Lease) error {
		select { // simulate a call to the payment provider
		case <-time.After(work):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if s.stock[item] == 0 {
			return errSoldOut
		}
		s.stock[item]--
		return nil
	})
}

var t *testing.T // stands in for the parameter of your test function

func ExampleNew() {
	// func TestLastBookIsSoldOnce(t *testing.T)
	synctest.Test(t, func(t *testing.T) {
		s := &shop{locks: redlocktest.New(t), stock: map[string]int{"book": 1}}
		sold := make(chan error)
		for range 2 {
			go func() { sold <- s.sell(t.Context(), "book", time.Minute) }()
		}
		if first, second := <-sold, <-sold; first != nil || !errors.Is(second, errSoldOut) {
			t.Errorf("the two orders got %v and %v", first, second)
		}
	})
}

func ExampleNodes() {
	// func TestSellFailsAfterLockIsLost(t *testing.T)
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		s := &shop{locks: nodes.Locker(t, redlock.Config{}), stock: map[string]int{"book": 1}}
		nodes[0].Down() // the other two nodes still form a quorum
		time.AfterFunc(time.Second, func() { nodes.Lose("stock:book") })
		err := s.sell(t.Context(), "book", time.Minute)
		if !errors.Is(err, redlock.ErrLost) || s.stock["book"] != 1 {
			t.Errorf("got %v with %d books left, want ErrLost with 1", err, s.stock["book"])
		}
	})
}

func ExampleNode_Flush() {
	// func TestFlushDoesNotAdmitSecondHolder(t *testing.T)
	synctest.Test(t, func(t *testing.T) {
		nodes, cfg := redlocktest.NewNodes(3), redlock.Config{}
		mine, theirs := nodes.Locker(t, cfg), nodes.Locker(t, cfg)
		if _, err := mine.TryAcquire(t.Context(), "stock:book"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // let the lock reach the last node too
		nodes[0].Flush()
		nodes[1].Flush()
		// With BestEffort, this call would succeed, and the lock would have two holders.
		if _, err := theirs.TryAcquire(t.Context(), "stock:book"); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("got %v, want ErrNoQuorum", err)
		}
	})
}

// This is the test in docs/locks.md.
func TestWorkStopsWhenLockIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		locker := nodes.Locker(t, redlock.Config{KeyPrefix: "lock:"}) // closed when the test ends
		err := locker.Do(t.Context(), "report", func(ctx context.Context, _ *redlock.Lease) error {
			nodes.Lose("lock:report")
			<-ctx.Done() // at the next renewal
			return ctx.Err()
		})
		if !errors.Is(err, redlock.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

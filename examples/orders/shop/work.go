package shop

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"sync"
	"time"
)

// Work processes payments, sends events, checks invariants and sweeps idempotency records until ctx is
// canceled, then waits for running jobs.
func (s *Shop) Work(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	job := func(pause time.Duration, next func(context.Context) error) {
		for ctx.Err() == nil {
			once, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Lease*3/4)
			err := next(once)
			cancel()
			if err == nil {
				continue
			}
			if !errors.Is(err, sql.ErrNoRows) { // ErrNoRows means that no job is due
				s.Log.Error("work", "err", err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	}
	all.Go(func() { job(200*time.Millisecond, s.payNext) })
	all.Go(func() { job(200*time.Millisecond, s.sendNext) })
	all.Go(func() { job(10*time.Second, s.checkInvariants) })
	if s.guard != nil {
		all.Go(func() { s.sweepRecords(ctx) })
	}
}

// sendNext delivers the oldest due outbox event, then marks it as sent. Delivery is at least once.
func (s *Shop) sendNext(ctx context.Context) error {
	var event, order string
	err := s.DB.QueryRowContext(ctx, Statement("event"), s.Lease.Seconds()).Scan(&event, &order)
	if err == nil { // The insert simulates a shipping service that deduplicates by event ID.
		_, err = s.DB.ExecContext(ctx, "INSERT INTO parcels (event_id, order_id) VALUES ($1, $2) ON CONFLICT DO NOTHING", event, order)
	}
	if err == nil {
		_, err = s.DB.ExecContext(ctx, "UPDATE outbox SET sent_at = now() WHERE event_id = $1", event)
	}
	return err
}

// A Violation describes a broken database invariant.
type Violation struct {
	Invariant, What string // the invariant's name in check.sql, and human-readable details
	Product         int64  // ID of the affected product
}

// Check returns the invariant violations in the stock and in orders created at or after since. If a
// product's stock is unreliable, Check halts sales of only that product: [Place] rejects its orders on every
// instance until an operator corrects the data and calls [Shop.Move] with "resume".
func (s *Shop) Check(ctx context.Context, since time.Time) (found []Violation, err error) {
	var rows []byte
	if err := s.DB.QueryRowContext(ctx, Statement("check"), since).Scan(&rows); err != nil {
		return nil, err
	}
	return found, json.Unmarshal(rows, &found)
}

// checkInvariants runs the periodic check. To limit its cost, it covers only the last day's orders.
func (s *Shop) checkInvariants(ctx context.Context) error {
	s.Checked(s.Check(ctx, time.Now().AddDate(0, 0, -1)))
	return sql.ErrNoRows // makes Work wait for the next interval
}

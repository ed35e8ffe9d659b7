package shop

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"sync"
	"time"
)

// Work pays orders, sends events and checks the books until ctx ends. It finishes what it
// has begun.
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
			if !errors.Is(err, sql.ErrNoRows) { // then nothing is due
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
}

// sendNext sends the oldest event of the outbox and marks it afterwards. So each is
// sent, and some twice.
func (s *Shop) sendNext(ctx context.Context) error {
	var event, order string
	err := s.DB.QueryRowContext(ctx, Statement("event"), s.Lease.Seconds()).Scan(&event, &order)
	if err == nil { // This stands for the service that packs parcels, and knows an event by its id.
		_, err = s.DB.ExecContext(ctx, "INSERT INTO parcels (event_id, order_id) VALUES ($1, $2) ON CONFLICT DO NOTHING", event, order)
	}
	if err == nil {
		_, err = s.DB.ExecContext(ctx, "UPDATE outbox SET sent_at = now() WHERE event_id = $1", event)
	}
	return err
}

// Violation is something that must never be.
type Violation struct {
	Invariant, What string
	Product         int64
}

// Check returns what is wrong with the books, as far as orders since then go, and halts
// products whose stock cannot be trusted: Place refuses them then, on every instance, and
// nothing else stops. People lift that with Move("resume"), once all agrees.
func (s *Shop) Check(ctx context.Context, since time.Time) (found []Violation, err error) {
	var rows []byte
	if err := s.DB.QueryRowContext(ctx, Statement("check"), since).Scan(&rows); err != nil {
		return nil, err
	}
	return found, json.Unmarshal(rows, &found)
}

// checkInvariants looks at a day's orders, however many there are in all.
func (s *Shop) checkInvariants(ctx context.Context) error {
	s.Checked(s.Check(ctx, time.Now().AddDate(0, 0, -1)))
	return sql.ErrNoRows // nothing is due until the next time
}

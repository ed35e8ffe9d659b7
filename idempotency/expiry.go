package idempotency

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

const (
	expiryInterval = time.Minute     // between two passes, unless Retention is shorter
	expiryTimeout  = 2 * time.Second // for one batch, unless StoreTimeout is longer
	expiryBatch    = 1000            // most records deleted in one transaction
	expiryBatches  = 20              // transactions in one pass, which Guard.Wait waits for
)

// An expiredDeleter is a store that keeps expired records until it is told to delete them.
type expiredDeleter interface {
	DeleteExpired(ctx context.Context, limit int) (int, error)
}

// An expirySchedule decides when a Guard makes a pass that deletes expired records.
// Requests start each pass, so an idle Guard has no goroutine or timer, and needs no Close.
type expirySchedule struct {
	store    expiredDeleter // nil if the Guard deletes nothing
	interval time.Duration  // usual pause between two passes that delete expired records
	batch    int            // records to delete in one transaction; only the running pass uses it

	mu      sync.Mutex    // guards the fields below
	running bool          // a deletion pass is in progress
	ended   clock.Instant // when the last deletion pass ended
	pause   time.Duration // from ended to the next pass; zero if expired records may remain
}

// newExpirySchedule returns the schedule for the records in s, which are kept for retention.
func newExpirySchedule(s recordGetter, retention time.Duration) expirySchedule {
	store, _ := s.(expiredDeleter)
	return expirySchedule{store: store, interval: min(expiryInterval, retention), batch: expiryBatch}
}

// tryStart reports whether a deletion pass is due. If so, the caller must make it and call finish.
func (s *expirySchedule) tryStart(now clock.Instant) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	pausing := s.pause > 0 && now.Lower(s.ended) < s.pause
	if s.running || pausing {
		return false
	}
	s.running = true
	return true
}

// finish ends a deletion pass, and makes the next one due after pause.
func (s *expirySchedule) finish(now clock.Instant, pause time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.ended, s.pause = false, now, pause
}

// startExpiry deletes expired records in the background, if a pass is due.
func (g *Guard) startExpiry() {
	if g.expiry.store == nil || !g.expiry.tryStart(g.config.Clock.Now()) {
		return
	}
	ctx := context.Background()
	g.calls.After(ctx, 0, func() {
		pause := g.expiry.interval
		defer func() { g.expiry.finish(g.config.Clock.Now(), pause) }()
		if more := g.deleteExpired(ctx); more {
			pause = 0
		}
	})
}

// deleteExpired deletes up to expiryBatches batches of expired records, and reports if more may remain.
// A failure ends the pass and shrinks the next one's batches, or a slow batch would time out in every
// pass. Any failure counts, because drivers report timeouts in different ways.
func (g *Guard) deleteExpired(ctx context.Context) (more bool) {
	once := storecall.Policy{Tries: 1, Timeout: max(g.config.StoreTimeout, expiryTimeout)}
	limit := g.expiry.batch
	g.expiry.batch = min(2*limit, expiryBatch)
	for range expiryBatches {
		n, err := storecall.Query(ctx, &g.calls, "", "expire", once, func(ctx context.Context) (int, error) {
			return g.expiry.store.DeleteExpired(ctx, limit)
		})
		if err != nil {
			g.expiry.batch = max(limit/10, 1)
			return false
		}
		if n < limit {
			return false
		}
	}
	return true
}

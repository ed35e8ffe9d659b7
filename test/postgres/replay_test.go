package postgres

import (
	"database/sql"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorumlock/idempotency"
)

// lastLocker is a query for the ID of the last transaction that locked or
// updated the only record.
const lastLocker = "SELECT xmax::text::bigint FROM idempotency_record"

func TestReplayUsesNoTransactionID(t *testing.T) {
	db, s := newStore(t, "")
	g := guard(t, s, idempotency.Config{})
	var runs atomic.Int32
	_, _, err := g.Do(t.Context(), orderRequest, respondWith(&runs, "o1001"))
	must(t, err)

	const replays = 200
	locker, first := queryInt(t, db, lastLocker), queryInt(t, db, "SELECT txid_current()")
	for range replays {
		r, info, err := g.Do(t.Context(), orderRequest, respondWith(&runs, ""))
		if err != nil || !info.Replayed || string(r.Response) != "o1001" {
			t.Fatalf("replay: %q, %+v, %v", r.Response, info, err)
		}
	}
	// Autovacuum may use a few IDs in the meantime.
	if used := queryInt(t, db, "SELECT txid_current()") - first - 1; used > replays/4 {
		t.Errorf("%d replays used %d transaction IDs, want 0", replays, used)
	}
	if got := queryInt(t, db, lastLocker); got != locker {
		t.Errorf("transaction %d locked the record", got)
	}
}

func TestClaimOfCompletedRecordIgnoresRowLock(t *testing.T) {
	db, s := newStore(t, "")
	g := guard(t, s, idempotency.Config{})
	var runs atomic.Int32
	_, _, err := g.Do(t.Context(), orderRequest, respondWith(&runs, "o1001"))
	must(t, err)
	must(t, execute(t, begin(t, db, sql.LevelReadCommitted), "SELECT FROM idempotency_record FOR UPDATE"))

	_, _, err = g.Do(t.Context(), orderRequest, respondWith(&runs, ""))
	wantErr(t, "same request", err, nil)
	_, _, err = g.Do(t.Context(), idempotency.Request{Key: order, Fingerprint: "v1:y"}, respondWith(&runs, ""))
	wantErr(t, "different request", err, idempotency.ErrMismatch)
}

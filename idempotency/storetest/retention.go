package storetest

import (
	"math"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

func testRetentionNeverShrinks(t *fixture) {
	long := t.newClaimRequest("a")
	long.Retention = 30 * retention
	_, err := t.Store.Claim(t.Context(), long)
	t.must(err)
	until := t.get().ExpiresAt
	kept := func(what string) {
		t.Helper()
		if r := t.get(); r.ExpiresAt.Before(until.Add(-time.Minute)) {
			t.Errorf("%s: ExpiresAt = %v, want no earlier than %v", what, r.ExpiresAt, until)
		}
	}
	t.must(t.renew("a"))
	kept("renewed")
	t.must(t.markUnknown("a"))
	kept("unknown")
	t.elapse(pause + time.Minute)
	until = t.get().ExpiresAt
	t.claim("b", idempotency.Takeover)
	kept("taken over")
	_, err = t.complete("b", "o1001")
	t.must(err)
	kept("completed")
}

func testRetentionFromCompletion(t *fixture) {
	t.claim("a", idempotency.Created)
	t.elapse(retention - time.Hour)
	_, err := t.complete("a", "o1001")
	t.must(err)
	t.elapse(retention - time.Hour)
	t.claim("b", idempotency.Replay)
	t.elapse(2 * time.Hour)
	t.claim("b", idempotency.Created)

	// For a record in progress, retention is measured from the last renewal.
	t.key = newKey("orders")
	t.claim("a", idempotency.Created)
	t.elapse(retention - time.Hour)
	t.must(t.renew("a"))
	t.elapse(retention - time.Hour)
	t.claim("b", idempotency.Takeover)
}

func testExpiredRecord(t *fixture) {
	expired := func(name string) {
		t.elapse(retention + time.Hour)
		_, err := t.Store.Get(t.Context(), t.key)
		t.wantError(name, err, idempotency.ErrNotFound)
	}
	t.claim("a", idempotency.Created)
	expired("in progress")
	t.wantError("renew", t.renew("a"), idempotency.ErrLeaseLost)
	t.must(t.abandon("a", false))
	other := t.newClaimRequest("b")
	other.Fingerprint = printY
	c, err := t.Store.Claim(t.Context(), other)
	if err != nil || c.Outcome != idempotency.Created || c.Record.Attempt != 1 || c.Record.Fingerprint != printY {
		t.Errorf("Claim of an expired key with a different fingerprint = %+v, %v, want a new record", c, err)
	}
	if c.Age.Abs() > time.Minute {
		t.Errorf("Age of the new record = %v, want about 0", c.Age)
	}
	_, err = t.complete("b", "o1001")
	t.must(err)
	expired("success")
	if c := t.claim("c", idempotency.Created); c.Record.State != idempotency.StateInProgress || len(c.Record.Response) > 0 {
		t.Errorf("recreated record = %+v, want IN_PROGRESS with no response", c.Record)
	}
	t.elapse(retention + time.Hour)
	done, err := t.complete("c", "very late")
	if done != idempotency.Restored || err != nil {
		t.Errorf("Complete of an expired record = %v, %v, want Restored", done, err)
	}
	if r := t.get(); r.Fingerprint != printX || r.Attempt != 1 || string(r.Response) != "very late" {
		t.Errorf("unexpected restored record: %+v", r)
	}
}

// testMaxDuration checks that the largest Duration does not overflow into an expiry in the past.
func testMaxDuration(t *fixture) {
	const forever = time.Duration(math.MaxInt64)
	const century = 100 * 365 * 24 * time.Hour
	kept := func(what string) {
		t.Helper()
		if r := t.get(); time.Until(r.ExpiresAt) < century {
			t.Errorf("%s: ExpiresAt = %v, want at least 100 years from now", what, r.ExpiresAt)
		}
	}
	r := t.newClaimRequest("a")
	r.Lease, r.Retention = forever, forever
	_, err := t.Store.Claim(t.Context(), r)
	t.must(err)
	kept("claimed")
	t.must(t.Store.Renew(t.Context(), idempotency.RenewRequest{Key: t.key, Owner: "a", Lease: forever, Retention: forever}))
	kept("renewed")
	t.elapse(time.Hour)
	if c := t.claim("b", idempotency.InProgress); c.Left < century {
		t.Errorf("Left for the maximum lease = %v, want at least 100 years", c.Left)
	}
	t.must(t.Store.MarkUnknown(t.Context(), idempotency.UnknownRequest{Key: t.key, Owner: "a", Pause: forever, Retention: forever}))
	t.claim("b", idempotency.Undecided)
	_, err = t.Store.Complete(t.Context(), idempotency.CompleteRequest{Key: t.key, Owner: "a", Response: []byte("o1001"), Retention: forever})
	t.must(err)
	kept("completed")
	t.claim("b", idempotency.Replay)
}

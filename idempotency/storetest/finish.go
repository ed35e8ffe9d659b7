package storetest

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

func testStaleOwnerRejected(t *fixture) {
	t.claim("a", idempotency.Created)
	t.elapse(lease + time.Minute)
	t.claim("b", idempotency.Takeover)
	late := func(state string) {
		t.wantUnchanged(func() {
			_, err := t.complete("a", "late")
			t.wantError(state+": complete", err, idempotency.ErrLeaseLost)
			t.wantError(state+": renew", t.renew("a"), idempotency.ErrLeaseLost)
			t.wantError(state+": unknown", t.markUnknown("a"), idempotency.ErrLeaseLost)
			t.wantError(state+": abandon", t.abandon("a", false), idempotency.ErrLeaseLost)
			t.wantError(state+": abandon, reconciled", t.abandon("a", true), idempotency.ErrLeaseLost)
		})
	}
	late("taken over")
	t.claim("c", idempotency.InProgress)
	_, err := t.complete("b", "of b")
	t.must(err)
	late("completed")
	if c := t.claim("c", idempotency.Replay); string(c.Record.Response) != "of b" {
		t.Errorf("replayed response = %q, want the new owner's response", c.Record.Response)
	}
}

func testCompleteAfterLeaseExpiry(t *fixture) {
	t.claim("a", idempotency.Created)
	t.elapse(lease + time.Minute)
	done, err := t.complete("a", "late, and first")
	if done != idempotency.Stored || err != nil {
		t.Errorf("Complete after lease expiry = %v, %v, want Stored", done, err)
	}
	t.claim("b", idempotency.Replay)
}

// testRepeatedCalls sends each call twice, as a client does after a lost reply.
func testRepeatedCalls(t *fixture) {
	for range 2 {
		if c := t.claim("a", idempotency.Created); c.Record.Attempt != 1 {
			t.Errorf("Attempt of the first owner = %d, want 1", c.Record.Attempt)
		}
	}
	for range 2 {
		t.must(t.renew("a"))
	}
	for range 2 {
		t.must(t.markUnknown("a"))
	}
	t.elapse(pause + time.Minute)
	for range 2 {
		if c := t.claim("b", idempotency.Takeover); c.Record.Attempt != 2 || c.Record.State != idempotency.StateUnknown {
			t.Errorf("record after takeover = %+v, want UNKNOWN with attempt 2", c.Record)
		}
	}
	for range 2 {
		t.must(t.abandon("b", false))
	}
	for range 2 {
		t.claim("c", idempotency.Takeover)
	}
	for _, want := range []idempotency.Completion{idempotency.Stored, idempotency.AlreadyStored} {
		done, err := t.complete("c", "o1001")
		if done != want || err != nil {
			t.Errorf("Complete = %v, %v, want %v", done, err, want)
		}
	}
	t.wantUnchanged(func() {
		done, err := t.complete("c", "something else")
		if done != idempotency.AlreadyStored || err != nil {
			t.Errorf("repeated Complete = %v, %v, want AlreadyStored", done, err)
		}
	})

	t.key = newKey("orders")
	t.claim("a", idempotency.Created)
	for range 2 {
		t.must(t.abandon("a", false))
	}
	t.claim("b", idempotency.Created)
}

func testCompleteRestoresLostRecord(t *fixture) {
	c := t.claim("a", idempotency.Created)
	t.must(t.Forget(t.Context(), t.key))
	t.wantError("renew", t.renew("a"), idempotency.ErrLeaseLost)
	t.wantError("unknown", t.markUnknown("a"), idempotency.ErrLeaseLost)
	request := idempotency.CompleteRequest{
		Key: t.key, Owner: "a", Response: []byte("o1001"), Retention: retention,
		Fingerprint: printX, Attempt: c.Record.Attempt, StartedAt: c.Record.StartedAt,
	}
	for _, want := range []idempotency.Completion{idempotency.Restored, idempotency.AlreadyStored} {
		if done, err := t.Store.Complete(t.Context(), request); done != want || err != nil {
			t.Errorf("Complete = %v, %v, want %v", done, err, want)
		}
	}
	r := t.claim("b", idempotency.Replay).Record
	if string(r.Response) != "o1001" || r.Attempt != 1 || !r.StartedAt.Equal(c.Record.StartedAt) {
		t.Errorf("unexpected restored record: %+v", r)
	}
	t.wantMismatch("restored")

	t.key = newKey("orders")
	if done, err := t.complete("degraded", "without a claim"); done != idempotency.Restored || err != nil {
		t.Errorf("Complete without a claim = %v, %v, want Restored", done, err)
	}
	t.claim("b", idempotency.Replay)
}

func testRestoreDoesNotOverwrite(t *fixture) {
	t.claim("a", idempotency.Created)
	t.must(t.Forget(t.Context(), t.key))
	t.claim("b", idempotency.Created)
	t.wantUnchanged(func() {
		_, err := t.complete("a", "late")
		t.wantError("complete", err, idempotency.ErrLeaseLost)
	})
}

func testMarkUnknown(t *fixture) {
	t.claim("a", idempotency.Created)
	t.must(t.markUnknown("a"))
	c := t.claim("b", idempotency.Undecided)
	if diff := (c.Left - pause).Abs(); diff > time.Minute || c.Record.Reason != "the gateway was silent" {
		t.Errorf("Left = %v, Reason = %q, want the pause and reason passed to MarkUnknown", c.Left, c.Record.Reason)
	}
	t.wantError("Renew after MarkUnknown", t.renew("a"), idempotency.ErrLeaseLost)
	t.elapse(pause + time.Minute)
	got := t.claimConcurrently()
	if got[idempotency.Takeover] != 1 || got[idempotency.InProgress] != claimants-1 {
		t.Errorf("got outcomes %v after the pause, want one TAKEOVER and the rest IN_PROGRESS", got)
	}

	// A zero Pause allows an immediate takeover.
	t.key = newKey("orders")
	t.claim("a", idempotency.Created)
	t.must(t.Store.MarkUnknown(t.Context(), idempotency.UnknownRequest{Key: t.key, Owner: "a", Retention: retention}))
	if c := t.claim("b", idempotency.Takeover); c.Record.State != idempotency.StateUnknown || c.Record.Attempt != 2 {
		t.Errorf("record after takeover = %+v, want UNKNOWN with attempt 2", c.Record)
	}
	if r := t.get(); r.State != idempotency.StateInProgress {
		t.Errorf("stored state after takeover = %v, want IN_PROGRESS", r.State)
	}
}

func testAbandon(t *fixture) {
	t.claim("a", idempotency.Created)
	t.wantUnchanged(func() { t.wantError("Abandon by a different owner", t.abandon("b", true), idempotency.ErrLeaseLost) })
	t.must(t.abandon("a", false))
	_, err := t.Store.Get(t.Context(), t.key)
	t.wantError("Get after Abandon", err, idempotency.ErrNotFound)
	c := t.claim("b", idempotency.Created)
	if c.Record.Attempt != 1 {
		t.Errorf("Attempt after Abandon = %d, want 1", c.Record.Attempt)
	}
	_, err = t.complete("b", "o1001")
	t.must(err)
	t.wantUnchanged(func() { t.wantError("Abandon after Complete", t.abandon("b", true), idempotency.ErrLeaseLost) })
}

func testAbandonAfterTakeover(t *fixture) {
	t.claim("a", idempotency.Created)
	t.elapse(lease + time.Minute)
	t.claim("b", idempotency.Takeover)
	t.must(t.abandon("b", false))
	if c := t.claim("c", idempotency.Takeover); c.Record.State != idempotency.StateUnknown || c.Record.Attempt != 3 {
		t.Errorf("record after takeover = %+v, want UNKNOWN with attempt 3", c.Record)
	}
	t.must(t.abandon("c", true))
	t.claim("d", idempotency.Created)
}

func testCompletePreservesMetadata(t *fixture) {
	t.claim("a", idempotency.Created)
	t.elapse(lease + time.Minute)
	before := t.claim("b", idempotency.Takeover).Record
	_, err := t.Store.Complete(t.Context(), idempotency.CompleteRequest{
		Key: t.key, Owner: "b", Response: []byte("o1001"), Retention: retention,
		Fingerprint: printY, Attempt: 77, StartedAt: before.StartedAt.Add(time.Hour),
	})
	t.must(err)
	after := t.get()
	if after.Fingerprint != printX || after.Attempt != 2 || !after.StartedAt.Equal(before.StartedAt) || after.Holder != "host/b" {
		t.Errorf("Complete changed the record's metadata: %+v", after)
	}
}

func testBinaryResponses(t *fixture) {
	every := make([]byte, 256)
	for i := range every {
		every[i] = byte(i)
	}
	for name, response := range map[string][]byte{
		"empty": nil, "one zero": {0}, "every byte": every, "a mebibyte": bytes.Repeat(every, 1<<12),
	} {
		t.key = newKey("orders")
		t.claim("a", idempotency.Created)
		_, err := t.complete("a", string(response))
		t.must(err)
		if c := t.claim("b", idempotency.Replay); !bytes.Equal(c.Record.Response, response) {
			t.Errorf("%s: Claim returned a different response (%d bytes)", name, len(c.Record.Response))
		}
		if r := t.get(); !bytes.Equal(r.Response, response) {
			t.Errorf("%s: Get returned a different response (%d bytes)", name, len(r.Response))
		}
	}
}

func testCanceledContext(t *fixture) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	late := func(name string, err error) {
		t.Helper()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: got %v, want %v", name, err, context.Canceled)
		}
	}
	_, err := t.Store.Claim(ended, t.newClaimRequest("a"))
	late("claim", err)
	_, err = t.Store.Get(t.Context(), t.key)
	t.wantError("Get after a canceled Claim", err, idempotency.ErrNotFound)

	t.claim("a", idempotency.Created)
	t.elapse(lease + time.Minute)
	t.wantUnchanged(func() {
		_, err := t.Store.Claim(ended, t.newClaimRequest("b"))
		late("claim", err)
		late("renew", t.Store.Renew(ended, idempotency.RenewRequest{Key: t.key, Owner: "a", Lease: lease, Retention: retention}))
		_, err = t.Store.Complete(ended, idempotency.CompleteRequest{Key: t.key, Owner: "a", Retention: retention, Fingerprint: printX, Attempt: 1})
		late("complete", err)
		late("unknown", t.Store.MarkUnknown(ended, idempotency.UnknownRequest{Key: t.key, Owner: "a", Retention: retention}))
		late("abandon", t.Store.Abandon(ended, idempotency.AbandonRequest{Key: t.key, Owner: "a"}))
		_, err = t.Store.Get(ended, t.key)
		late("get", err)
	})
}

package storetest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
)

const claimants = 100

func testClaimOutcomes(t *fixture) {
	t.claim("a", idempotency.Created)
	t.claim("b", idempotency.InProgress)
	_, err := t.complete("a", "o1001")
	t.must(err)
	if c := t.claim("c", idempotency.Replay); string(c.Record.Response) != "o1001" || c.Record.State != idempotency.StateSuccess {
		t.Errorf("replayed record = %+v, want SUCCESS with response o1001", c.Record)
	}
	other := t.newClaimRequest("d")
	other.Fingerprint = printY
	c, err := t.Store.Claim(t.Context(), other)
	if err != nil || c.Outcome != idempotency.Mismatch {
		t.Errorf("Claim with a different fingerprint = %v, %v, want FINGERPRINT_MISMATCH", c.Outcome, err)
	}
	for outcome, code := range map[idempotency.Outcome]int{
		idempotency.Created: 0, idempotency.InProgress: 1, idempotency.Replay: 2, idempotency.Mismatch: 3,
	} {
		if int(outcome) != code {
			t.Errorf("%v has the code %d, want %d", outcome, outcome, code)
		}
	}
}

// claimConcurrently claims the key for many owners at once and counts the outcomes.
func (t *fixture) claimConcurrently() map[idempotency.Outcome]int {
	t.Helper()
	var mu sync.Mutex // guards counts and errs
	counts := map[idempotency.Outcome]int{}
	var errs []error
	start := make(chan struct{})
	var all sync.WaitGroup
	for i := range claimants {
		all.Go(func() {
			<-start
			c, err := t.Store.Claim(t.Context(), t.newClaimRequest(idempotency.Token(fmt.Sprintf("owner %d", i))))
			mu.Lock()
			defer mu.Unlock()
			counts[c.Outcome]++
			errs = append(errs, err)
		})
	}
	close(start)
	all.Wait()
	t.must(errors.Join(errs...))
	return counts
}

func testConcurrentCreate(t *fixture) {
	got := t.claimConcurrently()
	if got[idempotency.Created] != 1 || got[idempotency.InProgress] != claimants-1 {
		t.Errorf("got outcomes %v, want one CREATED and the rest IN_PROGRESS", got)
	}
}

func testConcurrentTakeover(t *fixture) {
	t.claim("a", idempotency.Created)
	t.elapse(lease + time.Minute)
	got := t.claimConcurrently()
	if got[idempotency.Takeover] != 1 || got[idempotency.InProgress] != claimants-1 {
		t.Errorf("got outcomes %v, want one TAKEOVER and the rest IN_PROGRESS", got)
	}
	if r := t.get(); r.Attempt != 2 {
		t.Errorf("Attempt = %d, want 2", r.Attempt)
	}
}

// testClaimRacesWithAbandon has many owners claim and abandon one key repeatedly,
// so that claims overlap every stage of another owner's Abandon.
func testClaimRacesWithAbandon(t *fixture) {
	const owners, turns = 8, 40
	var activeOwners, ran atomic.Int32
	var all sync.WaitGroup
	for i := range owners {
		all.Go(func() {
			for turn := range turns {
				owner := idempotency.Token(fmt.Sprint("owner ", i, " turn ", turn))
				c, err := t.Store.Claim(t.Context(), t.newClaimRequest(owner))
				expected := c.Outcome == idempotency.Created || c.Outcome == idempotency.InProgress
				if err != nil || !expected {
					t.Errorf("Claim = %v, %v, want CREATED or IN_PROGRESS", c.Outcome, err)
					return
				}
				if c.Outcome == idempotency.InProgress {
					continue
				}
				if n := activeOwners.Add(1); n != 1 {
					t.Errorf("got %d concurrent owners, want 1", n)
				}
				ran.Add(1)
				activeOwners.Add(-1)
				if err := t.abandon(owner, false); err != nil {
					t.Errorf("abandon: %v", err)
				}
			}
		})
	}
	all.Wait()
	if ran.Load() == 0 {
		t.Error("no claim returned CREATED")
	}
}

// wantMismatch checks that claims with printY are rejected and leave the record unchanged.
func (t *fixture) wantMismatch(state string) {
	t.Helper()
	t.wantUnchanged(func() {
		t.Helper()
		for _, owner := range []idempotency.Token{"a", "y"} {
			other := t.newClaimRequest(owner)
			other.Fingerprint = printY
			c, err := t.Store.Claim(t.Context(), other)
			if err != nil || c.Outcome != idempotency.Mismatch {
				t.Errorf("%s: Claim by %s with a different fingerprint = %v, %v, want FINGERPRINT_MISMATCH", state, owner, c.Outcome, err)
			}
		}
	})
}

func testMismatchInEveryState(t *fixture) {
	t.claim("a", idempotency.Created)
	t.wantMismatch("in progress")
	t.elapse(lease + time.Minute)
	t.wantMismatch("lease expired")
	t.claim("a", idempotency.Created) // the same owner reclaims its expired lease
	t.must(t.markUnknown("a"))
	t.wantMismatch("unknown")
	t.elapse(pause + time.Minute)
	t.wantMismatch("unknown, after the pause")
	t.claim("b", idempotency.Takeover)
	t.wantMismatch("taken over")
	_, err := t.complete("b", "o1001")
	t.must(err)
	t.wantMismatch("success")
}

func testMismatchAfterLeaseExpiry(t *fixture) {
	t.claim("a", idempotency.Created)
	t.elapse(lease + time.Minute)
	t.wantMismatch("lease expired")
	if c := t.claim("c", idempotency.Takeover); c.Record.Fingerprint != printX || c.Record.Attempt != 2 {
		t.Errorf("record after takeover = %+v, want the original fingerprint and attempt 2", c.Record)
	}
}

func testAlternateFingerprints(t *fixture) {
	t.claim("a", idempotency.Created)
	newer := t.newClaimRequest("b")
	newer.Fingerprint, newer.Alternates = "v2:x", []fingerprint.Print{"v0:x", printX}
	for _, want := range []idempotency.Outcome{idempotency.InProgress, idempotency.Takeover} {
		c, err := t.Store.Claim(t.Context(), newer)
		if err != nil || c.Outcome != want {
			t.Errorf("Claim with a matching alternate fingerprint = %v, %v, want %v", c.Outcome, err, want)
		}
		t.elapse(lease + time.Minute)
	}
	if r := t.get(); r.Fingerprint != printX {
		t.Errorf("takeover changed the fingerprint to %s", r.Fingerprint)
	}
}

func testInvalidClaims(t *fixture) {
	for name, invalidate := range map[string]func(*idempotency.ClaimRequest){
		"no lease":           func(r *idempotency.ClaimRequest) { r.Lease = 0 },
		"no retention":       func(r *idempotency.ClaimRequest) { r.Retention = 0 },
		"no owner":           func(r *idempotency.ClaimRequest) { r.Owner = "" },
		"no fingerprint":     func(r *idempotency.ClaimRequest) { r.Fingerprint = "" },
		"no principal":       func(r *idempotency.ClaimRequest) { r.Key.Principal = "" },
		"NUL in fingerprint": func(r *idempotency.ClaimRequest) { r.Fingerprint = "v1:\x00" },
		"invalid UTF-8":      func(r *idempotency.ClaimRequest) { r.Alternates = []fingerprint.Print{"v1:\xff"} },
	} {
		r := t.newClaimRequest("a")
		invalidate(&r)
		_, err := t.Store.Claim(t.Context(), r)
		t.wantError(name, err, idempotency.ErrInvalid)
	}
	_, err := t.Store.Get(t.Context(), t.key)
	t.wantError("Get after invalid claims", err, idempotency.ErrNotFound)

	// A claim that omits the optional fields must still exclude other owners.
	minimal := t.newClaimRequest("a")
	minimal.Holder, minimal.Alternates = "", nil
	c, err := t.Store.Claim(t.Context(), minimal)
	if err != nil || c.Outcome != idempotency.Created {
		t.Fatalf("Claim without optional fields = %v, %v, want CREATED", c.Outcome, err)
	}
	minimal.Owner = "b"
	for range 2 {
		c, err = t.Store.Claim(t.Context(), minimal)
		if err != nil || c.Outcome != idempotency.InProgress {
			t.Errorf("Claim by a second owner = %v, %v, want IN_PROGRESS", c.Outcome, err)
		}
	}
}

func testRenew(t *fixture) {
	first := t.claim("a", idempotency.Created)
	if diff := (first.Left - lease).Abs(); diff > time.Minute {
		t.Errorf("Claim.Left = %v, want %v", first.Left, lease)
	}
	for range 3 {
		t.elapse(lease * 2 / 3)
		t.must(t.renew("a"))
	}
	c := t.claim("b", idempotency.InProgress)
	if diff := (c.Left - lease).Abs(); diff > time.Minute {
		t.Errorf("Claim.Left after Renew = %v, want %v", c.Left, lease)
	}
	if diff := (c.Age - 2*lease).Abs(); diff > time.Minute {
		t.Errorf("Claim.Age = %v, want %v", c.Age, 2*lease)
	}
	t.wantError("Renew by a different owner", t.renew("b"), idempotency.ErrLeaseLost)
}

func testKeysDoNotCollide(t *fixture) {
	// These keys would collide if their fields were joined without correct escaping.
	keys := []idempotency.Key{
		{Operation: "a:b", Principal: "c", Value: t.key.Value},
		{Operation: "a", Principal: "b:c", Value: t.key.Value},
		{Operation: "a", Principal: "b", Value: "c:" + t.key.Value},
		{Operation: "a%3Ab", Principal: "c", Value: t.key.Value},
		{Operation: "a", Principal: "B", Value: "c:" + t.key.Value},
		{Operation: "a", Principal: "b", Value: "c:" + t.key.Value + " "},
		{Operation: "{a}b", Principal: "a}b{", Value: "}{" + t.key.Value},
		{Operation: "é", Principal: "\xff\x00", Value: "\n" + t.key.Value},
	}
	for i, k := range keys {
		t.key = k
		t.claim(idempotency.Token(fmt.Sprint(i)), idempotency.Created)
		_, err := t.complete(idempotency.Token(fmt.Sprint(i)), fmt.Sprint("answer ", i))
		t.must(err)
	}
	for i, k := range keys {
		t.key = k
		c := t.claim("again", idempotency.Replay)
		if want := fmt.Sprint("answer ", i); string(c.Record.Response) != want || c.Record.Key != k {
			t.Errorf("key %+v: got response %q with key %+v, want %q", k, c.Record.Response, c.Record.Key, want)
		}
	}
}

func testRecordFields(t *fixture) {
	c := t.claim("a", idempotency.Created)
	r := t.get()
	if r.Key != t.key || r.Fingerprint != printX || r.State != idempotency.StateInProgress || r.Attempt != 1 || r.Holder != "host/a" {
		t.Errorf("unexpected record after Claim: %+v", r)
	}
	if r.LeaseUntil.Sub(r.StartedAt) != lease || !r.StartedAt.Equal(c.Record.StartedAt) {
		t.Errorf("StartedAt = %v (Claim returned %v), LeaseUntil = %v, want equal start times and LeaseUntil one lease later", r.StartedAt, c.Record.StartedAt, r.LeaseUntil)
	}
	if diff := r.ExpiresAt.Sub(r.StartedAt) - retention; diff.Abs() > time.Minute {
		t.Errorf("StartedAt = %v, ExpiresAt = %v, want them one retention period apart", r.StartedAt, r.ExpiresAt)
	}
	t.must(t.markUnknown("a"))
	if r := t.get(); r.State != idempotency.StateUnknown || r.Reason != "the gateway was silent" || !r.StartedAt.Equal(c.Record.StartedAt) {
		t.Errorf("unexpected record after MarkUnknown: %+v", r)
	}
	t.elapse(pause + time.Minute)
	want := t.get().StartedAt // a late success recognizes its record by it
	claimed := t.claim("b", idempotency.Takeover).Record.StartedAt
	if got := t.get().StartedAt; !got.Equal(want) || !claimed.Equal(want) {
		t.Errorf("StartedAt after a takeover = %v (Claim returned %v), want %v", got, claimed, want)
	}
	_, err := t.complete("b", "o1001")
	t.must(err)
	r = t.get()
	if r.State != idempotency.StateSuccess || r.Attempt != 2 || r.Holder != "host/b" || r.Reason != "" || !r.LeaseUntil.IsZero() || string(r.Response) != "o1001" {
		t.Errorf("unexpected record after Complete: %+v", r)
	}
}

// Package storetest provides conformance tests for implementations of
// [idempotency.Store] and the optional [idempotency.Lister] and
// [idempotency.Resolver] interfaces. Call [Run] from the store's tests:
//
//	func TestStore(t *testing.T) {
//		storetest.Run(t, storetest.Subject{Store: …, Elapse: …, Forget: …})
//	}
package storetest

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
)

// A Subject is a store under test, with hooks that manipulate its records. The
// store need not be empty, because the tests use unique keys.
type Subject struct {
	// Store is the implementation to test.
	Store idempotency.Store

	// Elapse simulates d passing on the store's clock for the record k, either by moving all of the
	// record's times back by d or by waiting. The tests use durations of at least a minute, so
	// their own running time is negligible.
	Elapse func(ctx context.Context, k idempotency.Key, d time.Duration) error

	// Forget deletes the record k, simulating an eviction or a failover.
	Forget func(ctx context.Context, k idempotency.Key) error
}

func (s Subject) validate() error {
	switch {
	case s.Store == nil:
		return errors.New("storetest: Subject.Store is nil: want the store to be tested")
	case s.Elapse == nil:
		return errors.New("storetest: Subject.Elapse is nil: want a function that advances time for a record")
	case s.Forget == nil:
		return errors.New("storetest: Subject.Forget is nil: want a function that deletes a record")
	}
	return nil
}

// Run runs the conformance tests against s as sequential subtests. The Lister
// and Resolver tests pass if the store does not implement those interfaces. Run
// fails immediately if any field of s is nil.
func Run(t *testing.T, s Subject) {
	t.Helper()
	if err := s.validate(); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]func(*fixture){
		"ClaimOutcomes":              testClaimOutcomes,
		"ConcurrentCreate":           testConcurrentCreate,
		"ConcurrentTakeover":         testConcurrentTakeover,
		"ClaimRacesWithAbandon":      testClaimRacesWithAbandon,
		"MismatchInEveryState":       testMismatchInEveryState,
		"AlternateFingerprints":      testAlternateFingerprints,
		"MismatchAfterLeaseExpiry":   testMismatchAfterLeaseExpiry,
		"InvalidClaims":              testInvalidClaims,
		"Renew":                      testRenew,
		"StaleOwnerRejected":         testStaleOwnerRejected,
		"CompleteAfterLeaseExpiry":   testCompleteAfterLeaseExpiry,
		"RepeatedCalls":              testRepeatedCalls,
		"CompleteRestoresLostRecord": testCompleteRestoresLostRecord,
		"RestoreDoesNotOverwrite":    testRestoreDoesNotOverwrite,
		"MarkUnknown":                testMarkUnknown,
		"Abandon":                    testAbandon,
		"AbandonAfterTakeover":       testAbandonAfterTakeover,
		"RetentionNeverShrinks":      testRetentionNeverShrinks,
		"RetentionFromCompletion":    testRetentionFromCompletion,
		"MaxDuration":                testMaxDuration,
		"CompletePreservesMetadata":  testCompletePreservesMetadata,
		"BinaryResponses":            testBinaryResponses,
		"KeysDoNotCollide":           testKeysDoNotCollide,
		"ExpiredRecord":              testExpiredRecord,
		"CanceledContext":            testCanceledContext,
		"RecordFields":               testRecordFields,
		"List":                       testList,
		"Resolve":                    testResolve,
		"RandomCallsMatchModel":      testRandomCallsMatchModel,
	} {
		t.Run(name, func(t *testing.T) {
			test(&fixture{T: t, Subject: s, key: newKey("orders")})
		})
	}
}

const (
	lease     = 10 * time.Minute
	retention = 24 * time.Hour
	pause     = 20 * time.Minute

	printX = fingerprint.Print("v1:x")
	printY = fingerprint.Print("v1:y")
)

// fixture holds the state of one subtest, including its unique key.
type fixture struct {
	*testing.T
	Subject
	key idempotency.Key
}

func newKey(operation string) idempotency.Key {
	return idempotency.Key{Operation: operation, Principal: "u1001", Value: rand.Text()}
}

// newClaimRequest returns a request by owner with fingerprint printX.
func (t *fixture) newClaimRequest(owner idempotency.Token) idempotency.ClaimRequest {
	return idempotency.ClaimRequest{
		Key: t.key, Fingerprint: printX, Owner: owner, Lease: lease, Retention: retention, Holder: "host/" + string(owner),
	}
}

// claim claims the key for owner and fails the test unless the outcome is want.
func (t *fixture) claim(owner idempotency.Token, want idempotency.Outcome) idempotency.Claim {
	t.Helper()
	c, err := t.Store.Claim(t.Context(), t.newClaimRequest(owner))
	if err != nil {
		t.Fatalf("claim by %s: %v", owner, err)
	}
	if c.Outcome != want {
		t.Fatalf("claim by %s: got %v, want %v", owner, c.Outcome, want)
	}
	return c
}

func (t *fixture) complete(owner idempotency.Token, response string) (idempotency.Completion, error) {
	return t.Store.Complete(t.Context(), idempotency.CompleteRequest{
		Key: t.key, Owner: owner, Response: []byte(response), Retention: retention, Fingerprint: printX, Attempt: 1,
	})
}

func (t *fixture) renew(owner idempotency.Token) error {
	return t.Store.Renew(t.Context(), idempotency.RenewRequest{Key: t.key, Owner: owner, Lease: lease, Retention: retention})
}

func (t *fixture) markUnknown(owner idempotency.Token) error {
	return t.Store.MarkUnknown(t.Context(), idempotency.UnknownRequest{
		Key: t.key, Owner: owner, Reason: "the gateway was silent", Pause: pause, Retention: retention,
	})
}

func (t *fixture) abandon(owner idempotency.Token, reconciled bool) error {
	return t.Store.Abandon(t.Context(), idempotency.AbandonRequest{Key: t.key, Owner: owner, Reconciled: reconciled})
}

func (t *fixture) elapse(d time.Duration) {
	t.Helper()
	t.must(t.Elapse(t.Context(), t.key, d))
}

func (t *fixture) get() idempotency.Record {
	t.Helper()
	r, err := t.Store.Get(t.Context(), t.key)
	t.must(err)
	return r
}

func (t *fixture) must(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError fails the test unless err matches want.
func (t *fixture) wantError(what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// wantUnchanged fails the test if calling f changes the record.
func (t *fixture) wantUnchanged(f func()) {
	t.Helper()
	before := t.get()
	f()
	if after := t.get(); !equalRecords(before, after) {
		t.Errorf("record changed from %+v to %+v, want no change", before, after)
	}
}

// equalRecords reports whether a and b are equal. Their expiry times may differ by
// less than a minute, because a store may derive them from the remaining TTL.
func equalRecords(a, b idempotency.Record) bool {
	near := a.ExpiresAt.Sub(b.ExpiresAt).Abs() < time.Minute
	return near && a.Key == b.Key && a.Fingerprint == b.Fingerprint && a.State == b.State && a.Attempt == b.Attempt &&
		a.Holder == b.Holder && a.Reason == b.Reason && a.StartedAt.Equal(b.StartedAt) &&
		a.LeaseUntil.Equal(b.LeaseUntil) && string(a.Response) == string(b.Response)
}

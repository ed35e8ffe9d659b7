package storetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
)

const (
	walks = 40
	steps = 60
)

// randomWalk is a random sequence of calls. Owners crash, return late and repeat
// calls, while time passes and records are lost.
type randomWalk struct {
	*fixture
	model
	draw   *rand.Rand
	owners []idempotency.Token
	log    []string // calls made and their results
}

func testRandomCallsMatchModel(t *fixture) {
	for seed := range uint64(walks) {
		t.key = newKey("orders")
		w := &randomWalk{fixture: t, draw: rand.New(rand.NewPCG(seed, 0))}
		for range steps {
			w.step()
			w.checkRecord()
			if t.Failed() {
				t.Fatalf("walk %d:\n%s", seed, strings.Join(w.log, "\n"))
			}
		}
	}
}

// pickOwner returns a new owner or one of the last three.
func (w *randomWalk) pickOwner() idempotency.Token {
	if n := len(w.owners); n > 0 && w.draw.IntN(3) > 0 {
		return w.owners[n-1-w.draw.IntN(min(n, 3))]
	}
	w.owners = append(w.owners, idempotency.Token(fmt.Sprint("owner ", len(w.owners))))
	return w.owners[len(w.owners)-1]
}

func (w *randomWalk) checkResult(got, want any, format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf(format, args...)+fmt.Sprintf(": %v", got))
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Errorf("after %s: got %v, want %v", fmt.Sprintf(format, args...), got, want)
	}
}

// step applies a random action to both the store and the model. It sometimes
// repeats the action, as a client does after a lost reply.
func (w *randomWalk) step() {
	owner, kind := w.pickOwner(), w.draw.IntN(100)
	print := printX
	if w.draw.IntN(8) == 0 {
		print = printY
	}
	reconciled, long := w.draw.IntN(2) == 0, w.draw.IntN(8) == 0
	for range 1 + w.draw.IntN(4)/3 {
		switch {
		case kind < 40:
			w.claimBoth(owner, print)
		case kind < 50:
			w.checkResult(unwrapSentinel(w.fixture.renew(owner)), unwrapSentinel(w.model.renew(owner)), "renew %s", owner)
		case kind < 62:
			done, err := w.fixture.complete(owner, "of "+string(owner))
			wantDone, wantErr := w.model.complete(owner, "of "+string(owner))
			w.checkResult([]any{done, unwrapSentinel(err)}, []any{wantDone, unwrapSentinel(wantErr)}, "complete %s", owner)
		case kind < 70:
			w.checkResult(unwrapSentinel(w.fixture.markUnknown(owner)), unwrapSentinel(w.model.markUnknown(owner)), "unknown %s", owner)
		case kind < 78:
			w.checkResult(unwrapSentinel(w.fixture.abandon(owner, reconciled)), unwrapSentinel(w.model.abandon(owner, reconciled)), "abandon %s %v", owner, reconciled)
		case kind < 82:
			w.resolveBoth(reconciled)
		case kind < 84:
			w.must(w.Forget(w.Context(), w.key))
			w.model.deleteRecord()
			w.log = append(w.log, "forget")
		default:
			// These durations never add up to exactly a lease, pause or retention period, so the
			// result does not depend on real elapsed time.
			d := 7 * time.Minute
			if long {
				d = 13 * time.Hour
			}
			w.must(w.Elapse(w.Context(), w.key, d))
			w.model.elapse(d)
			w.log = append(w.log, fmt.Sprint("elapse ", d))
		}
	}
}

func (w *randomWalk) claimBoth(owner idempotency.Token, print fingerprint.Print) {
	r := w.newClaimRequest(owner)
	r.Fingerprint = print
	c, err := w.Store.Claim(w.Context(), r)
	w.must(err)
	outcome, attempt, state := w.model.claim(owner, print)
	if outcome == idempotency.Mismatch {
		c.Record = idempotency.Record{}
	}
	w.checkResult([]any{c.Outcome, c.Record.Attempt, c.Record.State}, []any{outcome, attempt, state}, "claim %s %s", owner, print)
}

func (w *randomWalk) resolveBoth(happened bool) {
	resolver, ok := w.Store.(idempotency.Resolver)
	if !ok {
		return
	}
	attempt := w.model.attempt - int64(w.draw.IntN(4)/3)
	err := resolver.Resolve(w.Context(), idempotency.Resolution{
		Key: w.key, Attempt: attempt, Happened: happened, Response: []byte("by hand"), Retention: retention,
	})
	w.checkResult(unwrapSentinel(err), unwrapSentinel(w.model.resolve(attempt, happened)), "resolve %d %v", attempt, happened)
}

// checkRecord compares the stored record with the model.
func (w *randomWalk) checkRecord() {
	r, err := w.Store.Get(w.Context(), w.key)
	if !w.exists {
		w.checkResult(unwrapSentinel(err), idempotency.ErrNotFound, "get")
		return
	}
	w.must(err)
	w.checkResult([]any{r.Fingerprint, r.State, r.Attempt, string(r.Response)},
		[]any{w.print, w.state, w.model.attempt, w.response}, "get")
}

// unwrapSentinel returns the sentinel error that err wraps, or err if there is none.
func unwrapSentinel(err error) error {
	for _, known := range []error{idempotency.ErrLeaseLost, idempotency.ErrNotFound, idempotency.ErrNotUnknown} {
		if errors.Is(err, known) {
			return known
		}
	}
	return err
}

// Package scene defines the sample application behind the stored-data fixtures.
// A released version of the library runs it to record the fixtures, and the
// current version runs it to read them. The fixtures depend on the keys, bodies
// and other values in this package, so those must not change.
package scene

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

const (
	// Fence is the fencing token stored in each recorded resource.
	Fence = 41

	// Locked is the key of the recorded fenced lock.
	Locked = "stock:42"

	// Plain is the key of the recorded unfenced lock.
	Plain = "plain:1"
)

// Holder is the Config.Name of the recorded leases, since format 2. It contains
// both separators used in handover tokens.
const Holder = "shop/orders-7 zürich"

// A Lease holds the values returned by a recorded lease's methods.
type Lease struct {
	Token    string // lock token
	Fence    int64  // fencing token, or zero if the lease is unfenced
	HandOver string // handover token
}

// Key returns the idempotency key of the sample record in the named state.
func Key(state string) idempotency.Key {
	return idempotency.Key{Operation: "pay: 100%", Principal: "ü{1}", Value: state}
}

// Print is the request fingerprint of every record that [Leave] creates.
const Print = "v1:0123456789abcdef"

// Guard returns the application's guard, which encrypts responses with a fixed
// key. The reconciler may be nil.
func Guard(store idempotency.Store, reconciler idempotency.Reconciler) (*idempotency.Guard, error) {
	seal, err := newSeal()
	if err != nil {
		return nil, err
	}
	return idempotency.New(store, idempotency.Config{
		Retention: Life, UnknownRetry: time.Millisecond, Reconciler: reconciler, Seal: seal, Holder: "a program",
	})
}

func newSeal() (*idempotency.Seal, error) {
	return idempotency.NewSeal(idempotency.SealKey{ID: "k1", Key: []byte("0123456789abcdef0123456789abcdef")})
}

// Leave creates a record in store for each of the states "done", "tombstone",
// "unknown", "running", "died" (lease expired) and "died twice". [Key] returns
// their keys.
func Leave(ctx context.Context, store idempotency.Store) error {
	guard, err := Guard(store, nil)
	if err != nil {
		return err
	}
	crash := errors.New("a crash")
	for state, fn := range map[string]idempotency.Func{
		"done": func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{Response: []byte("paid\x00")}, nil
		},
		"tombstone": func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{Tombstone: true}, nil
		},
		"unknown": func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{}, crash
		},
	} {
		if _, _, err := guard.Do(ctx, idempotency.Request{Key: Key(state), Fingerprint: Print}, fn); err != nil && !errors.Is(err, crash) {
			return fmt.Errorf("%s: %w", state, err)
		}
	}
	claim := func(state string, lease time.Duration) error {
		_, err := store.Claim(ctx, idempotency.ClaimRequest{
			Key: Key(state), Fingerprint: Print, Owner: idempotency.NewToken(), Lease: lease, Retention: Life, Holder: "a program",
		})
		return err
	}
	if err := errors.Join(claim("running", Life/2), claim("died", time.Millisecond), claim("died twice", time.Millisecond)); err != nil {
		return err
	}
	time.Sleep(50 * time.Millisecond) // let the 1ms leases expire on the server's clock
	return claim("died twice", time.Millisecond)
}

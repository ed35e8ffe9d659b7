// Package scene is what a program of users leaves in their servers: fixtures are
// written with it by the library as it was, and read with it by that of today.
package scene

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

// The fences that the resources have seen, and the key that leases are of.
const (
	Fence  = 41
	Locked = "stock:42"
	Plain  = "plain:1"
)

// Holder is the Config.Name of the recorded leases, since format 2. It contains
// both separators used in hand-over tokens.
const Holder = "shop/orders-7 zürich"

// A Lease holds the values returned by a recorded lease's methods.
type Lease struct {
	Token    string
	Fence    int64
	HandOver string
}

// Key is that of a record in a state.
func Key(state string) idempotency.Key {
	return idempotency.Key{Operation: "pay: 100%", Principal: "ü{1}", Value: state}
}

// Print is the fingerprint of every record that Key names.
const Print = "v1:0123456789abcdef"

// Guard is that of the program, with its way to find out what became of a run.
func Guard(store idempotency.Store, ask idempotency.Reconciler) (*idempotency.Guard, error) {
	seal, err := idempotency.NewSeal(idempotency.SealKey{ID: "k1", Key: []byte("0123456789abcdef0123456789abcdef")})
	if err != nil {
		return nil, err
	}
	return idempotency.New(store, idempotency.Config{
		Retention: Life, UnknownRetry: time.Millisecond, Reconciler: ask, Seal: seal, Holder: "a program",
	})
}

// Leave leaves a record in every state that there is.
func Leave(ctx context.Context, store idempotency.Store) error {
	guard, err := Guard(store, nil)
	if err != nil {
		return err
	}
	crash := errors.New("a crash")
	for state, does := range map[string]idempotency.Func{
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
		if _, _, err := guard.Do(ctx, idempotency.Request{Key: Key(state), Fingerprint: Print}, does); err != nil && !errors.Is(err, crash) {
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
	time.Sleep(50 * time.Millisecond) // by the server's clock, so nothing tells
	return claim("died twice", time.Millisecond)
}

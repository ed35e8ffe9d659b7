package interop

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

func must(t *testing.T, err error) {
	t.Helper()
	wantError(t, err, nil)
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}

func closeAtEnd(t *testing.T, locker *redlock.Locker) {
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		locker.Close(ctx)
	})
}

// acquire returns a lease on key that lasts for ttl.
func acquire(t *testing.T, locker *redlock.Locker, key string) *redlock.Lease {
	t.Helper()
	locker, err := locker.WithTTL(ttl)
	must(t, err)
	lease, err := locker.WithMaxWait(ttl/2).Acquire(t.Context(), key)
	must(t, err)
	return lease
}

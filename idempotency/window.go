package idempotency

import (
	"crypto/rand"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// withWindow returns a view of g for requests without a key, whose Key.Value is a digest of their
// content. No store can shorten a retention, so a record never has more than window left. It
// expires at the moment when it would otherwise need a Reconciler.
func (g *Guard) withWindow(window time.Duration) *Guard {
	view := *g
	view.keyless = true
	view.config.Lease = window
	view.config.Retention = window
	view.config.UnknownRetry = window
	view.config.Reconciler = nil
	if g.txStore == nil {
		view.config.StoreTimeout = min(g.config.StoreTimeout, window/2)
	}
	return &view
}

// recordKey returns the key of the record for a request with key k.
func (g *Guard) recordKey(k Key) Key {
	if g.keyless {
		k.Value = guardaccess.KeylessPrefix + k.Value
	}
	return k
}

// executionKey returns the key that an operation sees, given that of its record. Operations use it
// as a unique key, so a digest of the content would reject a deliberate repetition forever.
func (g *Guard) executionKey(record Key) Key {
	if g.keyless {
		record.Value = rand.Text()
	}
	return record
}

// isKeyless reports whether r is the record of a request without a key.
func (r Record) isKeyless() bool { return strings.HasPrefix(r.Key.Value, guardaccess.KeylessPrefix) }

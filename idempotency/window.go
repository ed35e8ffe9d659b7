package idempotency

import (
	"crypto/rand"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// withWindow returns a view of g for windowed requests, whose Key.Value is a digest of their
// content. No store can shorten a retention, so a record never has more than window left. It
// expires at the moment when it would otherwise need a Reconciler.
func (g *Guard) withWindow(window time.Duration) *Guard {
	view := *g
	view.windowed = true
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
	if g.windowed {
		k.Value = guardaccess.WindowedPrefix + k.Value
	}
	return k
}

// executionKey returns the key that an operation sees, given that of its record. Operations use it
// as a unique key, so a digest of the content would reject a deliberate repetition forever.
func (g *Guard) executionKey(record Key) Key {
	if g.windowed {
		record.Value = rand.Text()
	}
	return record
}

// isWindowed reports whether r is identified by its request's content.
func (r Record) isWindowed() bool { return strings.HasPrefix(r.Key.Value, guardaccess.WindowedPrefix) }

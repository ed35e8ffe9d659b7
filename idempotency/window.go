package idempotency

import (
	"crypto/rand"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// withWindow returns a copy of g for windowed requests, whose Key.Value is a digest of their
// content. Lease, Retention and UnknownRetry all equal window, because no store can shorten a
// retention later. An interrupted record therefore expires instead of needing a Reconciler.
func (g *Guard) withWindow(window time.Duration) *Guard {
	view := *g
	view.windowed = true
	view.config.Lease = window
	view.config.Retention = window
	view.config.UnknownRetry = window
	view.config.Reconciler = nil
	view.calls.Grace = view.config.replyGrace()
	if g.txStore == nil {
		view.config.StoreTimeout = min(g.config.StoreTimeout, window/2)
	}
	return &view
}

// recordKey returns the key to store for a request with key k. A windowed record gets a prefix.
func (g *Guard) recordKey(k Key) Key {
	if g.windowed {
		k.Value = guardaccess.WindowedPrefix + k.Value
	}
	return k
}

// executionKey returns the Execution.Key for a record's key. If windowed, its Value is random:
// operations use it as a unique key, so a content digest would reject deliberate repeats forever.
func (g *Guard) executionKey(record Key) Key {
	if g.windowed {
		record.Value = rand.Text()
	}
	return record
}

// isWindowed reports whether r is identified by its request's content.
func (r Record) isWindowed() bool { return strings.HasPrefix(r.Key.Value, guardaccess.WindowedPrefix) }

// Package guardaccess lets this module's packages use the parts of an idempotency.Guard that
// are not in its API. Package idempotency defines record, claim, tombstone and windowed.
//
// A view is a copy of a Guard with other settings and the same state. A transactional Guard commits
// a record together with the operation's writes, in a Tx from a TxStore, which pgstore implements.
package guardaccess

import (
	"context"
	"time"
)

// Internals implements ForHTTP and ForTxStore. Package idempotency sets it, and checks both at
// compile time. That package imports this one, so the interfaces take its types as parameters.
var Internals any

// ForHTTP holds the functions that package httpguard uses.
type ForHTTP[Guard, Config, Func, Info any] interface {
	// Config returns the settings of g, with defaults applied.
	Config(g *Guard) Config

	// IsTransactional reports whether g comes from NewTxGuard.
	IsTransactional(g *Guard) bool

	// WithWait returns a view of g whose duplicates wait up to d.
	WithWait(g *Guard, d time.Duration) *Guard

	// WithWindow returns a view of g whose records are identified by content and last for window.
	WithWindow(g *Guard, window time.Duration) *Guard

	// WithMark returns a view of g that stores mark(response), after checking the size of response.
	WithMark(g *Guard, mark func([]byte) []byte) *Guard

	// DoUnrecorded is like the Do of a transactional Guard, but keeps no record. The execution's
	// key has a random Value, because the operation may pass it to other systems.
	DoUnrecorded(ctx context.Context, g *Guard, operation, principal string, fn Func) (Info, error)
}

// ForTxStore holds the functions that package pgstore uses. Store is an instance of TxStore.
type ForTxStore[Guard, Config, Store any] interface {
	// ResolveTxConfig applies the defaults of a transactional Guard to c, and validates the result.
	ResolveTxConfig(c Config) (Config, error)

	// NewTxGuard returns a transactional Guard. c must come from ResolveTxConfig.
	NewTxGuard(s Store, c Config) *Guard
}

// WindowedPrefix starts the Key.Value of a record that is identified by its request's content. A
// client cannot send it, because a key in an HTTP header is printable. It is part of the stored
// format, so its value must not change.
const WindowedPrefix = "\x1fkeyless-"

// ExpiryGrace is how long a windowed record in PostgreSQL outlasts its expiry, for duplicates that
// were delayed.
const ExpiryGrace = time.Minute

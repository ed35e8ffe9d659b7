package idempotency

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

// init makes the unexported parts of a Guard available to httpguard and pgstore.
func init() { guardaccess.Internals = internals{} }

// internals gives httpguard and pgstore the unexported parts of a Guard; see guardaccess.Internals.
type internals struct{}

var _ guardaccess.ForHTTP[Guard, Config, Func, Info] = internals{}

func (internals) Config(g *Guard) Config { return g.config }

func (internals) IsTransactional(g *Guard) bool { return g.txStore != nil }

// WithWait returns a copy of g for HTTP, whose duplicates wait up to d for the running execution.
func (internals) WithWait(g *Guard, d time.Duration) *Guard { return g.withWait(d) }

// WithWindow returns a copy of g whose records are identified by content and last for window.
func (internals) WithWindow(g *Guard, window time.Duration) *Guard { return g.withWindow(window) }

// WithMark returns a copy of g that passes each response through mark before storing it.
func (internals) WithMark(g *Guard, mark func([]byte) []byte) *Guard {
	view := *g
	view.markResponse = mark
	return &view
}

// DoUnrecorded runs fn in a transaction of g and stores no record, for a request without a key.
func (internals) DoUnrecorded(ctx context.Context, g *Guard, operation, principal string, fn Func) (Info, error) {
	r := Request{Key: Key{Operation: operation, Principal: principal, Value: rand.Text()}}
	_, info, err := (&txCall{guard: g, request: r, unrecorded: true}).do(ctx, fn)
	return info, err
}

var _ guardaccess.ForTxStore[Guard, Config, txStore] = internals{}

// ResolveTxConfig applies the defaults of a transactional Guard to c, and validates the result.
func (internals) ResolveTxConfig(c Config) (Config, error) {
	c = c.withTxDefaults()
	return c, c.validateTx()
}

func (internals) NewTxGuard(s txStore, c Config) *Guard {
	return &Guard{txStore: s, records: s, config: c, calls: newCaller(c), guardState: newGuardState(s, c)}
}

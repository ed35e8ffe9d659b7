package idempotency

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

func init() { guardaccess.Internals = internals{} }

// internals holds the functions that packages pgstore and httpguard use beyond the API.
type internals struct{}

// NewTxGuard returns a transactional Guard. It does not call s.
func (internals) NewTxGuard(s txStore, c Config) (*Guard, error) {
	c = c.withTxDefaults()
	if err := c.validateTx(); err != nil {
		return nil, err
	}
	state := &guardState{expiry: expirySchedule{interval: min(expiryInterval, c.Retention)}}
	return &Guard{txStore: s, records: s, config: c, guardState: state}, nil
}

// Config returns the settings of g, with defaults applied.
func (internals) Config(g *Guard) Config { return g.config }

// IsTransactional reports whether g comes from NewTxGuard.
func (internals) IsTransactional(g *Guard) bool { return g.txStore != nil }

// WithWait returns a view of g whose duplicates wait up to d.
func (internals) WithWait(g *Guard, d time.Duration) *Guard { return g.withWait(d) }

// WithWindow returns a view of g for requests without a key.
func (internals) WithWindow(g *Guard, window time.Duration) *Guard { return g.withWindow(window) }

// DoUnrecorded is like the Do of a transactional Guard, but keeps no record. The execution's key
// has a random Value, because the operation may pass it to other systems.
func (internals) DoUnrecorded(ctx context.Context, g *Guard, operation, principal string, fn Func) (Info, error) {
	r := Request{Key: Key{Operation: operation, Principal: principal, Value: rand.Text()}}
	_, info, err := (&txCall{guard: g, request: r, unrecorded: true}).do(ctx, fn)
	return info, err
}

// Tombstone returns the stored form of a result that marks k as completed without a response.
func (internals) Tombstone(g *Guard, k Key) []byte { return g.encodeResult(k, Result{Tombstone: true}) }

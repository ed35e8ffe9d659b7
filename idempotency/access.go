package idempotency

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

func init() { guardaccess.Internals = internals{} }

// internals gives httpguard and pgstore the unexported parts of a Guard; see guardaccess.Internals.
type internals struct{}

var _ guardaccess.ForHTTP[Guard, Config, Func, Info] = internals{}

func (internals) Config(g *Guard) Config { return g.config }

func (internals) IsTransactional(g *Guard) bool { return g.txStore != nil }

func (internals) WithWait(g *Guard, d time.Duration) *Guard { return g.withWait(d) }

func (internals) WithWindow(g *Guard, window time.Duration) *Guard { return g.withWindow(window) }

func (internals) DoUnrecorded(ctx context.Context, g *Guard, operation, principal string, fn Func) (Info, error) {
	r := Request{Key: Key{Operation: operation, Principal: principal, Value: rand.Text()}}
	_, info, err := (&txCall{guard: g, request: r, unrecorded: true}).do(ctx, fn)
	return info, err
}

var _ guardaccess.ForTxStore[Guard, Config, txStore] = internals{}

func (internals) ResolveTxConfig(c Config) (Config, error) {
	c = c.withTxDefaults()
	return c, c.validateTx()
}

func (internals) NewTxGuard(s txStore, c Config) *Guard {
	state := &guardState{expiry: expirySchedule{interval: min(expiryInterval, c.Retention)}}
	return &Guard{txStore: s, records: s, config: c, guardState: state}
}

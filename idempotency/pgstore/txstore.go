package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore/internal/txguard"
	"github.com/quorumlock/quorumlock/internal/guardcall"
)

// A txStore implements txguard.DB and [idempotency.Resolver]. It sends every statement
// inside a transaction, where a pooler cannot separate it from its arguments.
type txStore struct {
	beginTx     beginFunc          // begins a transaction on a connection of the pool
	maxConns    func() int         // returns the pool's connection limit, or zero
	isolation   sql.IsolationLevel // of the operations' transactions
	stmts       txStatements       // the SQL for the table of records
	ownTimeouts string             // SQL that applies StoreTimeout to a transaction that runs no operation
}

// MaxConns returns the pool's connection limit, including any spare, or zero if it has none or hides it.
func (s *txStore) MaxConns() int { return s.maxConns() }

// begin begins a transaction at level, and adds the likely cause or remedy to an error.
func (s *txStore) begin(ctx context.Context, level sql.IsolationLevel) (driverTx, error) {
	tx, err := s.beginTx(ctx, level)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("pgstore: begin transaction: %w: the pool has no free connection, or the server does not reply", err)
	}
	return tx, addBeginRemedy(err)
}

// transact begins a transaction, executes the SQL in timeouts, calls f and commits. It uses READ
// COMMITTED, because the reads of a SERIALIZABLE transaction can abort operations.
func (s *txStore) transact(ctx context.Context, timeouts string, f func(driverTx) error) error {
	tx, err := s.begin(ctx, sql.LevelReadCommitted)
	if err != nil {
		return err
	}
	defer tx.rollback(ctx)
	if _, err := tx.exec(ctx, timeouts); err != nil {
		return err
	}
	if err := f(tx); err != nil {
		return addRemedy(err)
	}
	return tx.commit(ctx)
}

// errExpired indicates that a key's record is still in the table, but has expired.
var errExpired = fmt.Errorf("%w: it has expired", idempotency.ErrNotFound)

// read returns the row for k and the server's time. It fails with [idempotency.ErrNotFound] if
// there is no row, and with errExpired if the row expired at least expiryGrace ago.
func (s *txStore) read(ctx context.Context, tx driverTx, k idempotency.Key, expiryGrace time.Duration) (r recordRow, now time.Time, err error) {
	err = tx.queryRow(ctx, append(r.scanTargets(), &now), s.stmts.read, k.String())
	switch {
	case errors.Is(err, sql.ErrNoRows):
		err = idempotency.ErrNotFound
	case err == nil && !r.expiresAt.Add(expiryGrace).After(now):
		err = errExpired
	}
	return r, now, err
}

func (s *txStore) Get(ctx context.Context, k idempotency.Key) (idempotency.Record, error) {
	var r recordRow
	err := s.transact(ctx, s.ownTimeouts, func(tx driverTx) (err error) {
		r, _, err = s.read(ctx, tx, k, 0)
		return err
	})
	if err != nil {
		return idempotency.Record{}, err
	}
	return r.toRecord(k), nil
}

// Resolve completes or deletes a record according to an operator's verdict. It returns ErrNotUnknown
// unless the record has r.Attempt and is UNKNOWN, or IN_PROGRESS with an expired lease.
func (s *txStore) Resolve(ctx context.Context, r idempotency.Resolution) error {
	return s.transact(ctx, s.ownTimeouts, func(tx driverTx) error {
		var n int
		err := tx.queryRow(ctx, []any{&n}, s.stmts.resolve, resolveArgs(r)...)
		if err == nil && n == 0 {
			return idempotency.ErrNotUnknown
		}
		return err
	})
}

// windowedKeyPart is the substring by which SQL recognizes the stored key of a windowed record.
var windowedKeyPart = strings.TrimPrefix(idempotency.Key{Value: guardcall.WindowPrefix}.String(), ":")

// DeleteExpired deletes up to limit expired records and returns their number. It keeps a windowed
// record for [txguard.ExpiryGrace] after its expiry.
func (s *txStore) DeleteExpired(ctx context.Context, limit int) (int, error) {
	var n int64
	err := s.transact(ctx, s.ownTimeouts, func(tx driverTx) (err error) {
		n, err = tx.exec(ctx, s.stmts.deleteExpired, limit, windowedKeyPart, micros(txguard.ExpiryGrace))
		return err
	})
	return int(n), err
}

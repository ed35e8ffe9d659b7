package pgstore

import (
	"context"
	"iter"

	"github.com/quorumlock/quorumlock/idempotency"
)

// pageSize is the number of records that List reads per query.
const pageSize = 200

// List implements [idempotency.Lister]. It yields records in key order, reading one page at a time.
// No connection is held while the caller processes a record.
func (s *Store) List(ctx context.Context, f idempotency.Filter) iter.Seq2[idempotency.Record, error] {
	return func(yield func(idempotency.Record, error) bool) {
		for after := ""; ; {
			var names []string
			var records []idempotency.Record
			err := s.run(ctx, func(db querier) (err error) {
				names, records, err = s.readPage(ctx, db, after, f)
				return err
			})
			for _, r := range records {
				if !yield(r, nil) {
					return
				}
			}
			if err != nil {
				yield(idempotency.Record{}, err)
				return
			}
			if len(names) < pageSize {
				return
			}
			after = names[len(names)-1]
		}
	}
}

// readPage reads up to pageSize records that follow after. names also includes malformed keys.
func (s *Store) readPage(ctx context.Context, db querier, after string, f idempotency.Filter) (names []string, records []idempotency.Record, err error) {
	statement, state := s.stmts.list, ""
	if f.State != 0 {
		state = f.State.String()
	}
	if f.Due || f.State == idempotency.StateUnknown || f.State == idempotency.StateInProgress {
		statement = s.stmts.listOpen
	}
	rows, err := db.QueryContext(ctx, statement, after, state, f.Due, pageSize)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var name string
		var r recordRow
		if err := rows.Scan(append([]any{&name}, r.scanTargets()...)...); err != nil {
			return nil, nil, err
		}
		names = append(names, name)
		k, err := idempotency.ParseKey(name)
		if err != nil {
			continue // a record with a malformed key cannot be claimed or resolved
		}
		records = append(records, r.toRecord(k))
	}
	return names, records, rows.Err()
}

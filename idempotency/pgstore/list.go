package pgstore

import (
	"context"
	"iter"

	"github.com/quorumlock/quorumlock/idempotency"
)

// page is how many records are read at a time.
const page = 200

// List implements [idempotency.Lister], in the order of keys. It reads page by
// page and holds no connection while the caller looks at a record.
func (s *Store) List(ctx context.Context, f idempotency.Filter) iter.Seq2[idempotency.Record, error] {
	return func(yield func(idempotency.Record, error) bool) {
		for after := ""; ; {
			names, records, err := s.page(ctx, after, f)
			for _, r := range records {
				if !yield(r, nil) {
					return
				}
			}
			if err != nil {
				yield(idempotency.Record{}, err)
				return
			}
			if len(names) < page {
				return
			}
			after = names[len(names)-1]
		}
	}
}

func (s *Store) page(ctx context.Context, after string, f idempotency.Filter) (names []string, records []idempotency.Record, err error) {
	statement, state := s.say.list, ""
	if f.State != 0 {
		state = f.State.String()
	}
	if f.Due || f.State == idempotency.StateUnknown || f.State == idempotency.StateInProgress {
		statement = s.say.listOpen
	}
	rows, err := s.db.QueryContext(ctx, statement, after, state, f.Due, page)
	if err != nil {
		return nil, nil, advised(err)
	}
	defer rows.Close()
	for rows.Next() {
		var name string
		var r row
		if err := rows.Scan(append([]any{&name}, r.into()...)...); err != nil {
			return nil, nil, err
		}
		names = append(names, name)
		k, err := idempotency.ParseKey(name)
		if err != nil {
			continue // nobody can claim it, so nobody can settle it either
		}
		records = append(records, r.record(k))
	}
	return names, records, advised(rows.Err())
}

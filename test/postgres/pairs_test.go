package postgres

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

// Behind a connection pooler, lib/pq can silently bind one statement's
// arguments to another statement with the same number of parameters. No such
// mix-up among the store's statements may change the record.
func TestMisboundArgumentsLeaveRecordUnchanged(t *testing.T) {
	direct, s := newStore(t, "")
	var schema string
	must(t, direct.QueryRowContext(t.Context(), "SELECT current_schema()").Scan(&schema))
	// Use lib/pq so that the server infers the argument types, as in the real
	// mix-up.
	db, _ := openStore(t, "", "postgres", server.DSN("postgres")+" search_path="+schema)
	owner := idempotency.NewToken()
	_, err := s.Claim(t.Context(), idempotency.ClaimRequest{Key: order, Fingerprint: printOfX, Owner: owner, Lease: time.Hour, Retention: time.Hour})
	must(t, err)
	want, err := s.Get(t.Context(), order)
	must(t, err)

	key, token, lease, retention, response := order.String(), string(owner), 15_000_000, int64(86_400_000_000), []byte("o1001")
	arguments := map[string][]any{
		"claim":      {key, string(printOfX), token, "host/1", lease, retention, "{v1:x}"},
		"complete":   {key, token, response, retention, string(printOfX), 1, nil},
		"renew":      {key, token, lease, retention},
		"completetx": {key, retention, response, token},
		"unknown":    {key, token, "the run failed", lease, retention},
		"resolve":    {key, 1, true, response, retention},
		"abandon":    {key, token, false},
		"get":        {key},
		"expired":    {1000},
	}
	met := 0
	for sent, args := range arguments {
		for bound, others := range arguments {
			if sent == bound || len(args) != len(others) {
				continue
			}
			met++
			text, err := os.ReadFile("../../idempotency/pgstore/" + bound + ".sql")
			must(t, err)
			statement := strings.NewReplacer("{table}", "idempotency_record", "{columns}", "state, owner").Replace(string(text))
			_, failed := db.ExecContext(t.Context(), statement, args...)
			got, err := s.Get(t.Context(), order)
			if err != nil || got.State != want.State || !got.LeaseUntil.Equal(want.LeaseUntil) || got.Attempt != want.Attempt {
				t.Errorf("%s with the arguments of %s (%v): %+v, %v", bound, sent, failed, got, err)
			}
		}
	}
	if met < 8 {
		t.Errorf("tested %d statement pairs, want at least 8", met)
	}
}

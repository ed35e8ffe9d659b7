package shop

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/quorumlock/quorumlock/idempotency"
)

// show returns a handler that serves the named query's JSON result for the user, {id} and ?key= values.
// If there is no result, it sends the problem that missing returns.
func (s *Shop) show(statement string, missing func(*http.Request) *Problem) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		found, err := []byte(nil), sql.ErrNoRows
		if id, key := r.PathValue("id"), r.URL.Query().Get("key"); isText(id+key, 320) {
			err = s.DB.QueryRowContext(r.Context(), Statement(statement), orderOf(r).User, id, key).Scan(&found)
		}
		switch {
		case errors.Is(err, sql.ErrNoRows):
			missing(r).send(w)
		case err != nil:
			NewProblem(http.StatusServiceUnavailable, "database-unavailable", "the database is unavailable; retry later").send(w)
		default:
			w.Header().Set("Content-Type", "application/json")
			w.Write(append(found, '\n'))
		}
	}
}

func notFound(*http.Request) *Problem {
	return NewProblem(http.StatusNotFound, "not-found", "the order or product does not exist")
}

// explainMissingOrder returns the stored rejection for a key that has no order. Otherwise it asks the client
// to resend the order, which is safe in every state of the record, and so also if the store is down.
func (s *Shop) explainMissingOrder(r *http.Request) *Problem {
	key := idempotency.Key{Operation: operation, Principal: orderOf(r).User, Value: r.URL.Query().Get("key")}
	if key.Validate() != nil {
		return NewProblem(http.StatusNotFound, "not-found", "missing or invalid key parameter: want the order's Idempotency-Key, of 1 to 255 bytes")
	}
	_, result, err := s.guard.Lookup(r.Context(), key)
	if err != nil && !errors.Is(err, idempotency.ErrNotFound) {
		note(r.Context(), "err", err.Error())
	}
	if p := decodeRejection(result); p != nil {
		return p
	}
	return NewProblem(http.StatusNotFound, "not-found", "no order has this key yet; send the order again with the same Idempotency-Key")
}

// decodeRejection returns the Problem in a stored response, or nil if it holds none.
func decodeRejection(result idempotency.Result) *Problem {
	_, body, _ := bytes.Cut(result.Response, []byte("\r\n\r\n")) // as in HTTP/1.1, an empty line ends the header
	var p Problem
	if err := json.Unmarshal(body, &p); err != nil || p.Status < http.StatusBadRequest {
		return nil
	}
	return &p
}

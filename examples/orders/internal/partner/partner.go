// Package partner implements a fake in-memory payment provider and its client.
//
// PUT /payments/{id} charges once per ID and returns the same response to
// retries. POST /payments imitates a provider without idempotency support:
// every request creates a charge.
package partner

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
)

// Limit is the maximum amount of a charge, in cents. Larger charges are
// declined.
const Limit = 100_000

// A Partner is a fake payment provider. The zero value is ready to use, and its
// methods are safe for concurrent use.
type Partner struct {
	// Away simulates an outage. While it is true, payment requests fail with
	// 503.
	Away atomic.Bool

	mu    sync.Mutex // guards the fields below
	taken []Charge
	byID  map[string]Charge
}

// A Charge is a successful payment.
type Charge struct {
	Transaction string `json:"transaction"`  // ID assigned by the provider
	ID          string `json:"id,omitempty"` // payment ID chosen by the client, if any
	AmountCents int64  `json:"amountCents"`  // amount charged
}

// Charges returns a copy of all charges, oldest first.
func (p *Partner) Charges() []Charge {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]Charge(nil), p.taken...)
}

// ServeHTTP implements http.Handler.
func (p *Partner) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /payments/{id}", p.take)
	mux.HandleFunc("POST /payments", p.take)
	mux.HandleFunc("GET /payments", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, p.Charges()) })
	mux.ServeHTTP(w, r)
}

func (p *Partner) take(w http.ResponseWriter, r *http.Request) {
	if p.Away.Load() {
		answer(w, http.StatusServiceUnavailable, map[string]string{"error": "service unavailable"})
		return
	}
	var c Charge
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<10)).Decode(&c); err != nil || c.AmountCents < 0 {
		answer(w, http.StatusBadRequest, map[string]string{"error": `want {"amountCents":1999}`})
		return
	}
	c.ID = r.PathValue("id") // ignore any ID in the body
	p.mu.Lock()
	defer p.mu.Unlock()
	if earlier, ok := p.byID[c.ID]; ok && c.ID != "" {
		if earlier.AmountCents != c.AmountCents {
			answer(w, http.StatusConflict, map[string]string{"error": "this payment ID was used with a different amount"})
			return
		}
		answer(w, http.StatusOK, earlier)
		return
	}
	if c.AmountCents > Limit {
		answer(w, http.StatusPaymentRequired, map[string]string{"error": fmt.Sprintf("amount exceeds the limit of %d cents", Limit)})
		return
	}
	c.Transaction = fmt.Sprintf("t%d", len(p.taken)+1)
	p.taken = append(p.taken, c)
	if p.byID == nil {
		p.byID = map[string]Charge{}
	}
	p.byID[c.ID] = c
	answer(w, http.StatusOK, c)
}

func answer(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

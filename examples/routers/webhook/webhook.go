// Package webhook is a recipe for processing each webhook event once. Copy this file into your service.
package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
)

// Retention is a value for the guard's Retention, which must exceed the time for which the provider
// can redeliver an event. The guard's default of 24 hours is often too short.
const Retention = 35 * 24 * time.Hour

const maxBody = 1 << 20

// A Provider describes a sender of webhooks. All fields are required.
type Provider struct {
	// Name scopes event IDs. Include the account if IDs are unique only within it.
	Name string

	// Verify checks a delivery's signature, usually with the provider's library.
	Verify func(header http.Header, body []byte) error

	// EventID returns the ID that all deliveries of an event share, or "" if there is none.
	EventID func(header http.Header, body []byte) string
}

// IDFromHeader returns an EventID function that reads the named header.
func IDFromHeader(name string) func(http.Header, []byte) string {
	return func(header http.Header, _ []byte) string { return header.Get(name) }
}

// IDFromBody is an EventID function that reads the member "id" of a JSON body.
func IDFromBody(_ http.Header, body []byte) string {
	var event struct{ ID string }
	if err := json.Unmarshal(body, &event); err != nil {
		return ""
	}
	return event.ID
}

// Handler returns a handler that passes each of p's events to process. It acknowledges a delivery
// only after process has succeeded for that event. To ignore an event, process returns nil.
func Handler(guard *idempotency.Guard, p Provider, process func(ctx context.Context, body []byte) error) (http.Handler, error) {
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		return nil, err
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
		if err != nil {
			http.Error(w, "the body is too large or incomplete", http.StatusBadRequest)
			return
		}
		// Verify first, or anybody could use up the ID of a real event.
		if err := p.Verify(r.Header, body); err != nil {
			http.Error(w, "the signature is invalid", http.StatusUnauthorized)
			return
		}
		request := idempotency.Request{
			Key:         idempotency.Key{Operation: "webhook", Principal: p.Name, Value: p.EventID(r.Header, body)},
			Fingerprint: scheme.Sum(), // constant, because a redelivery's body may differ
		}
		if request.Key.Validate() != nil {
			http.Error(w, "the event has no valid ID", http.StatusBadRequest)
			return
		}
		_, _, err = guard.Do(r.Context(), request, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{}, process(ctx, body)
		})
		switch {
		case err == nil:
			w.WriteHeader(http.StatusOK)
		case errors.Is(err, idempotency.ErrInProgress):
			// A 202 would end the redeliveries, although the first delivery can still fail.
			http.Error(w, "the event is being processed", http.StatusConflict)
		default:
			http.Error(w, "deliver the event again later", http.StatusServiceUnavailable)
		}
	}), nil
}

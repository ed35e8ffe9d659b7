package httpguard

import (
	"context"
	"net/http"
)

// SubmitOnce leaves a request with an idempotency key to Idempotent, which may
// not guard the request's method. Whichever middleware runs first therefore
// leaves a delegation in the context, so that the second knows whether the
// request still needs SubmitOnce's lock.
type delegation struct {
	// If SubmitOnce ran first, once is that middleware and original is the
	// request as it received it.
	once     *submitOnce
	original *http.Request

	declined bool // Idempotent has passed the request on without guarding it
}

type delegationKey struct{}

func delegationOf(r *http.Request) delegation {
	d, _ := r.Context().Value(delegationKey{}).(delegation)
	return d
}

func withDelegation(r *http.Request, d delegation) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), delegationKey{}, d))
}

// serveKeyed handles a request that has an idempotency key. It takes the lock
// only if Idempotent has already declined the request.
func (s *submitOnce) serveKeyed(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if delegationOf(r).declined && RunOf(r.Context()) == nil {
		s.serveLocked(w, r, r, next)
		return
	}
	serveCopy(next, w, withDelegation(r, delegation{once: s, original: r}))
}

// offerToSubmitOnce passes on a request that Idempotent does not guard. If SubmitOnce left
// the request to Idempotent, it is served under SubmitOnce's lock.
func (i *idempotent) offerToSubmitOnce(w http.ResponseWriter, r *http.Request, next http.Handler) {
	d := delegationOf(r)
	switch {
	case isSafeMethod(r.Method) || RunOf(r.Context()) != nil: // needs no guard, or already has one
		next.ServeHTTP(w, r)
	case d.once != nil && d.once.hasKey(r):
		d.once.serveLocked(w, withDelegation(r, delegation{}), d.original, next)
	case len(r.Header[i.KeyHeader]) > 0:
		serveCopy(next, w, withDelegation(r, delegation{declined: true}))
	default:
		next.ServeHTTP(w, r)
	}
}

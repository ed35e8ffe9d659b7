package httpguard

import (
	"context"
	"net/http"

	"github.com/quorumlock/quorumlock/httpguard/internal/reqbody"
)

// A delegation is a context value through which SubmitOnce and Idempotent agree which of them
// guards a request that has an idempotency key. SubmitOnce leaves such a request to Idempotent,
// which may not guard its method. The outer middleware sets the value, so that the inner one knows
// whether the request still needs SubmitOnce's lock.
type delegation struct {
	once     *submitOnce   // the outer SubmitOnce that left the request to Idempotent, or nil
	original *http.Request // the request as an outer SubmitOnce saw it, to build the lock key if Idempotent declines

	declined bool // an outer Idempotent does not guard the method, so SubmitOnce must lock
}

// delegationKey is the context key under which SubmitOnce and Idempotent tell each other who guards a request.
type delegationKey struct{}

// delegationOf returns what an outer SubmitOnce or Idempotent noted in r's context about leaving r
// for the other to guard. It returns the zero value if neither did.
func delegationOf(r *http.Request) delegation {
	d, _ := r.Context().Value(delegationKey{}).(delegation)
	return d
}

// withDelegation returns a copy of r that carries d, which tells an inner SubmitOnce or Idempotent who guards r.
func withDelegation(r *http.Request, d delegation) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), delegationKey{}, d))
}

// serveKeyed handles a request that has an idempotency key. It takes the lock only if an outer
// Idempotent has passed the request on unguarded. Otherwise it leaves the request to Idempotent.
func (s *submitOnce) serveKeyed(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if delegationOf(r).declined && RunOf(r.Context()) == nil {
		s.serveLocked(w, r, r, next)
		return
	}
	reqbody.ServeCopy(next, w, withDelegation(r, delegation{once: s, original: r}))
}

// offerToSubmitOnce passes to next a request that i does not guard by its key. It does so directly
// if the method is safe or an outer Idempotent already guards r. Otherwise, if an outer SubmitOnce
// left r to Idempotent and r still has its key, r goes through that SubmitOnce's lock. Any other
// request with a key is marked as declined, so that an inner SubmitOnce locks it.
func (i *idempotent) offerToSubmitOnce(w http.ResponseWriter, r *http.Request, next http.Handler) {
	d := delegationOf(r)
	switch {
	case isSafeMethod(r.Method) || RunOf(r.Context()) != nil: // needs no guard, or already has one
		next.ServeHTTP(w, r)
	case d.once != nil && d.once.hasKey(r):
		d.once.serveLocked(w, withDelegation(r, delegation{}), d.original, next)
	case len(r.Header[i.KeyHeader]) > 0:
		reqbody.ServeCopy(next, w, withDelegation(r, delegation{declined: true}))
	default:
		next.ServeHTTP(w, r)
	}
}

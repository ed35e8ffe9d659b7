package httpguard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// SubmitConfig configures [SubmitOnce]. Only Principal is required.
type SubmitConfig struct {
	// Principal returns the ID of the authenticated caller, typically from the
	// request context. Requests from different principals never block each
	// other. If Principal returns "", the request is rejected with status 403.
	//
	// The client's IP address can be used but is a poor choice: an office may
	// share one address, and a phone may use several within a minute.
	Principal func(*http.Request) string

	// TTL limits how long a request holds its lock, unless Renew is set. If the
	// process crashes, the user can resubmit after this time. If zero, it is
	// 5 seconds.
	TTL time.Duration

	// Window holds the lock for the full TTL after it is acquired, regardless
	// of the outcome, so that duplicates sent after the response are also
	// rejected. If false, the lock is released when the handler returns.
	Window bool

	// Renew keeps renewing the lock until the handler returns, even beyond the
	// TTL. It cannot be combined with Window.
	Renew bool

	// RequireLock rejects requests with status 503 while the [Locker] is
	// unavailable. If false, requests proceed and each instance rejects only
	// local duplicates, since availability usually matters more than catching
	// every double click. Decided is called in both cases.
	RequireLock bool

	// MaxBody is the maximum size of a request body in bytes. Larger requests
	// are rejected with status 413. If zero, the limit is 1 MiB.
	MaxBody int64

	// Intent returns the part of body to compare when detecting duplicates. Set
	// it to exclude data that changes between clicks, such as a timestamp. If
	// nil, the whole body is compared, normalized as by [Fingerprint].
	Intent func(r *http.Request, body []byte) []byte

	// Message is the problem detail of the 429 response to a duplicate. If
	// empty, it is "An identical request was just submitted and is being
	// processed. Do not resubmit it."
	Message string

	// Keyed makes SubmitOnce guard all requests that have an idempotency key.
	// If false, they are left to [Idempotent], which can replay the original
	// response instead of returning 429, and SubmitOnce guards only those whose
	// method Idempotent does not cover. Set Keyed on routes without Idempotent.
	// If Idempotent wraps SubmitOnce, setting Keyed rejects concurrent requests
	// that are identical except for their keys.
	Keyed bool

	// KeyHeader is the name of the request header that carries the idempotency
	// key. It should equal [IdempotentConfig.KeyHeader]. If empty,
	// "Idempotency-Key" is used.
	KeyHeader string

	// DocsURL is the absolute URL of the page that documents problem types. A
	// problem's type is this URL with the problem name as its fragment. If
	// empty, this project's docs/http.md is used.
	DocsURL string

	// Decided, if non-nil, is called with the decision for each guarded request
	// before the response is written, unless the request has no principal or
	// its body is too large or unreadable. err is the reason the lock was not
	// acquired, or nil. Use it to record metrics and to alert when the [Locker]
	// is unavailable. It may be called concurrently and must not retain r.
	Decided func(r *http.Request, d Decision, err error)
}

// A Decision describes how [SubmitOnce] handled a request.
type Decision uint8

const (
	// Admitted means that the request acquired the lock and the handler runs.
	Admitted Decision = iota
	// Refused means that an identical request holds the lock. The response has
	// status 429.
	Refused
	// Bypassed means that the [Locker] was unavailable. The handler runs, and
	// only duplicates sent to this instance are rejected.
	Bypassed
	// Unavailable means that the [Locker] was unavailable and RequireLock is
	// set. The response has status 503.
	Unavailable
	// Abandoned means that the client disconnected while the lock was being
	// acquired. The handler does not run. Many browsers cancel the first
	// request of a double click, and that request must not bypass the lock.
	Abandoned
)

// String returns the decision's name in lowercase, for use as a metric label.
func (d Decision) String() string {
	switch d {
	case Admitted:
		return "admitted"
	case Refused:
		return "refused"
	case Bypassed:
		return "bypassed"
	case Unavailable:
		return "unavailable"
	case Abandoned:
		return "abandoned"
	}
	return fmt.Sprintf("decision(%d)", uint8(d))
}

const (
	defaultTTL     = 5 * time.Second
	defaultMaxBody = 1 << 20
	defaultMessage = "An identical request was just submitted and is being processed. Do not resubmit it."
)

// withDefaults returns c with defaults applied, or an error if c is invalid.
func (c SubmitConfig) withDefaults() (SubmitConfig, error) {
	if c.TTL == 0 {
		c.TTL = defaultTTL
	}
	if c.MaxBody == 0 {
		c.MaxBody = defaultMaxBody
	}
	if c.Intent == nil {
		c.Intent = defaultIntent
	}
	if c.Message == "" {
		c.Message = defaultMessage
	}
	if c.Decided == nil {
		c.Decided = func(*http.Request, Decision, error) {}
	}
	var err error
	if c.KeyHeader, err = resolveKeyHeader(c.KeyHeader); err != nil {
		return c, fmt.Errorf("httpguard: SubmitConfig.%w", err)
	}
	switch c.DocsURL, err = resolveDocsURL(c.DocsURL); {
	case err != nil:
		return c, fmt.Errorf("httpguard: SubmitConfig.%w", err)
	case c.Principal == nil:
		return c, errors.New("httpguard: SubmitConfig.Principal is nil: want a function that identifies the caller, so that users cannot block each other's requests")
	case c.TTL < 0:
		return c, fmt.Errorf("httpguard: SubmitConfig.TTL is %v: want a positive duration, or 0 for the default", c.TTL)
	case c.MaxBody < 0:
		return c, fmt.Errorf("httpguard: SubmitConfig.MaxBody is %d: want a positive size in bytes, or 0 for the default", c.MaxBody)
	case c.Window && c.Renew:
		return c, errors.New("httpguard: SubmitConfig.Window and Renew cannot both be set: a window has a fixed length")
	}
	return c, nil
}

// SubmitOnce returns middleware that rejects concurrent duplicate requests
// across all instances of a service. Requests are duplicates if they have the
// same principal, method, path, query and body, with bodies compared as by
// [Fingerprint]. One request runs; the others immediately receive status 429
// with problem details and Retry-After. GET, HEAD, OPTIONS and TRACE requests
// pass through. Requests with an idempotency key are left to [Idempotent]; see
// [SubmitConfig.Keyed].
//
// Unless cfg.Window is set, the lock is released in the background when the
// handler returns or panics. The response does not wait for the release, so a
// duplicate sent immediately afterward may still be rejected.
// [redlock.Locker.Close] does wait for it.
//
// Only [redlock.ErrHeld] marks a request as a duplicate. After any other error
// from locker, the request proceeds unless cfg.RequireLock is set or this
// instance is already handling an identical request.
//
// SubmitOnce stops double clicks and premature proxy retries. It does not stop
// a retry after a lost response; use [Idempotent] or a unique constraint in the
// database for that.
//
// Middleware that reads the request body must run after SubmitOnce. A request
// whose body was already consumed is rejected with status 500, with two
// exceptions: a parsed URL-encoded form is reconstructed, and a body of unknown
// length may be treated as empty.
//
// SubmitOnce returns an error if locker is nil or cfg is invalid. The error
// names the invalid field and the accepted values.
func SubmitOnce(locker Locker, cfg SubmitConfig) (func(http.Handler) http.Handler, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if locker == nil {
		return nil, errors.New("httpguard: locker is nil: create one with Quorum")
	}
	s := &submitOnce{SubmitConfig: cfg, attempts: attemptTable{open: map[string]*lockAttempt{}}}
	if cfg.Window {
		// The lease must outlast the window. If it expired just as it was
		// released, it would be reported as lost.
		s.margin = cfg.TTL/8 + 50*time.Millisecond
	}
	if s.locker, err = locker.WithTTL(cfg.TTL + s.margin); err != nil {
		return nil, fmt.Errorf("httpguard: SubmitConfig.TTL is %v: %w", cfg.TTL, err)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, next) })
	}, nil
}

type submitOnce struct {
	SubmitConfig
	locker   Locker
	margin   time.Duration // extra lease time beyond TTL if Window is set
	attempts attemptTable
}

func (s *submitOnce) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	switch {
	case isSafeMethod(r.Method):
		next.ServeHTTP(w, r)
	case !s.Keyed && s.hasKey(r):
		s.serveKeyed(w, r, next)
	default:
		s.serveLocked(w, r, r, next)
	}
}

func (s *submitOnce) hasKey(r *http.Request) bool { return len(r.Header[s.KeyHeader]) > 0 }

// serveLocked passes r to next unless it is a duplicate. The principal, method
// and URL come from original, which is r before any inner middleware changed it.
func (s *submitOnce) serveLocked(w http.ResponseWriter, r, original *http.Request, next http.Handler) {
	user := s.Principal(original)
	if user == "" {
		principalMissingProblem().write(w, s.DocsURL)
		return
	}
	body, r, err := bufferBody(w, r, s.MaxBody)
	if err != nil {
		bodyProblem(r, err).write(w, s.DocsURL)
		return
	}
	adm, lease := s.admit(r.Context(), submitKey(user, original, s.Intent(r, body)))
	if lease != nil { // defer the release first, because Decided may panic
		defer s.holdLease(r.Context(), lease)()
	}
	s.Decided(r, adm.Decision, adm.err)
	if lease == nil {
		RunOf(r.Context()).Means(NoEffect) // free the key if Idempotent wraps this middleware
	}
	switch adm.Decision {
	case Refused:
		s.submittedTwiceProblem(time.Until(adm.until)).write(w, s.DocsURL)
	case Unavailable, Abandoned:
		guardUnavailableProblem().write(w, s.DocsURL)
	case Bypassed, Admitted:
		next.ServeHTTP(w, r)
	}
}

// decide returns the decision for a request whose lock attempt returned err.
func (s *submitOnce) decide(ctx context.Context, err error) Decision {
	switch {
	case err == nil:
		return Admitted
	case errors.Is(err, redlock.ErrHeld):
		return Refused
	case ctx.Err() != nil:
		return Abandoned
	case s.RequireLock:
		return Unavailable
	}
	return Bypassed
}

// holdLease holds lease for as long as duplicates must be rejected. The caller must
// call done when the handler finishes.
func (s *submitOnce) holdLease(ctx context.Context, lease Lease) (done func()) {
	// Releasing in the background is safe at shutdown, because the locker's
	// Close waits for every lease.
	release := func() { lease.Release(ctx) }
	if s.Window {
		time.AfterFunc(s.TTL, release)
		return func() {}
	}
	if s.Renew {
		lease.KeepAlive()
	}
	if _, local := lease.(*localLease); local {
		return release
	}
	return func() { go release() }
}

func (s *submitOnce) submittedTwiceProblem(remaining time.Duration) problem {
	return problem{
		status: http.StatusTooManyRequests, name: "submitted-twice", title: "The same request is already being processed",
		detail: s.Message, retryAfter: max(time.Second, remaining-s.margin),
	}
}

func guardUnavailableProblem() problem {
	return problem{
		status: http.StatusServiceUnavailable, name: "guard-unavailable", title: "Duplicate detection is unavailable",
		detail: "The request was not processed. Retry later.", retryAfter: time.Second,
	}
}

// isSafeMethod reports whether method is safe (RFC 9110, section 9.2.1). As in
// net/http, an empty method means GET.
func isSafeMethod(method string) bool {
	switch method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

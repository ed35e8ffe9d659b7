package httpguard

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/httpguard/internal/submit"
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

	// TTL limits how long a request holds its lock, unless Renew is set. If the process crashes,
	// the user can resubmit after this time. If zero, it is 5 seconds, but the lock is renewed until
	// the handler returns. [redlock.Config.MaxHold] can stop that renewal sooner.
	//
	// If TTL or Renew is set without Window, the lock is released as soon as the handler returns,
	// and a quick handler runs for both clicks of a double click.
	TTL time.Duration

	// Window holds the lock for the full TTL after it is acquired, regardless of the outcome, so
	// that duplicates sent long after the response are also rejected.
	Window bool

	// Renew renews the lock until the handler returns, even if TTL is set. It cannot be combined
	// with Window.
	Renew bool

	// RequireLock rejects requests with status 503 while a BestEffort Locker is unavailable, as
	// with any other [Locker]. If false, they proceed, and each instance rejects only its own duplicates.
	RequireLock bool

	// MaxBody is the maximum size of a request body in bytes. Larger requests are rejected with
	// status 413, unless they are left to [Idempotent]. If zero, the limit is 1 MiB.
	MaxBody int64

	// Intent returns the part of body to compare when detecting duplicates. Set
	// it to exclude data that changes between clicks, such as a timestamp. If
	// nil, the whole body is compared, normalized as by [Fingerprint]. Use body
	// instead of r.Body, which is not rewound for the handler. If SubmitOnce wraps
	// an Idempotent with KeylessWindow, its Fingerprint must exclude the same data.
	Intent func(r *http.Request, body []byte) []byte

	// PathAliases declares that paths which outer middleware rewrites to the same path name the same
	// resource; see [IdempotentConfig.PathAliases]. If false, requests are duplicates only if their
	// clients sent the same path.
	PathAliases bool

	// Message is the problem detail of the 429 response to a duplicate. If empty, it is "An
	// identical request was just submitted, so this one was not processed. Check the result of the
	// first request before you submit it again."
	Message string

	// Keyed also locks the requests that [Idempotent] guards by their key. That rejects requests
	// which are identical except for their keys. Put Idempotent outside, or such a request runs
	// as soon as the first has finished. A route without Idempotent does not need Keyed.
	Keyed bool

	// KeyHeader is the name of the request header that carries the idempotency key. It should equal
	// [IdempotentConfig.KeyHeader]. If empty, "Idempotency-Key" is used.
	KeyHeader string

	// DocsURL is the absolute URL of the page that documents problem types. A
	// problem's type is this URL with the problem name as its fragment. If
	// empty, this project's docs/http.md is used.
	DocsURL string

	// Decided, if non-nil, is called with the decision for each guarded request before the response
	// is written, unless the request has no principal or its body is too large or unreadable. err
	// is the reason the lock was not acquired, or nil. Use it to record metrics and to alert when
	// the [Locker] is unavailable. It may be called concurrently and must not retain r.
	Decided func(r *http.Request, d Decision, err error)
}

const (
	defaultTTL     = 5 * time.Second
	defaultGrace   = 30 * time.Second // without TTL and Renew, how long a handler outlasts a disconnect
	defaultMaxBody = 1 << 20
	defaultMessage = "An identical request was just submitted, so this one was not processed. " + checkFirst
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
		c.Intent = submit.DefaultIntent
	}
	if c.Message == "" {
		c.Message = defaultMessage
	}
	if c.Decided == nil {
		c.Decided = func(*http.Request, Decision, error) {}
	}
	var err error
	if c.KeyHeader, err = resolveHeader("KeyHeader", c.KeyHeader, standardHeader); err != nil {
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

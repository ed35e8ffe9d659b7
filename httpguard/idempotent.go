package httpguard

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardaccess"
)

const (
	replayedHeader = "Idempotent-Replayed"
	degradedHeader = "Idempotency-Degraded"
)

// Idempotent returns middleware that executes a request with an Idempotency-Key
// header once and replays the stored response to retries. It follows
// draft-ietf-httpapi-idempotency-key-header-09, which is not yet an RFC, and
// reports errors to clients as RFC 9457 problem details. Requests without a key
// pass through unchanged unless cfg.Required is set.
//
// The handler's response, up to cfg.MaxResponse bytes, is buffered until it has
// been stored, so that a response seen by a client can be replayed. Flushing
// does not send it earlier, and the connection cannot be hijacked. The status
// code determines whether the response is stored; see [EffectOf].
//
// A client disconnect does not cancel the handler's context. The context is
// canceled after the guard's ExecTimeout, or with cause
// [idempotency.ErrLeaseLost] if the lease is lost. If the handler then returns
// without writing a response, its effect is [Ambiguous], unless it passed
// [NoEffect] to [Run.Means]. If the handler panics, the outcome is recorded as
// unknown and the panic propagates.
//
// Authentication and authorization must run before this middleware, so that a
// caller who has lost access cannot obtain a replay. Compression middleware, if
// used, must also run before it. Middleware that reads the request body must
// run after it. A request whose body was already consumed is rejected with
// status 500, with two exceptions: a parsed URL-encoded form is reconstructed,
// and a body of unknown length may be treated as empty.
//
// Idempotent returns an error if guard is nil or cfg is invalid. The error
// names the invalid field and the accepted values.
//
// # Transactional guards
//
// With a guard from
// [github.com/quorumlock/quorumlock/idempotency/pgstore.NewTxGuard], the
// handler runs in a database transaction, even if the request has no key.
// Nothing of its final response is sent until that transaction has ended:
//
//   - A status below 400 commits, even if the body reports a failure.
//   - Any other status undoes the handler's writes. The response is stored if
//     its [Effect] is [Final]. Otherwise a retry runs the handler again, as it
//     does after a panic or a timeout.
//   - [Run.Means] with Final commits and stores any status.
//   - If the commit fails or is not confirmed, the client receives status 503.
//
// The client receives a 500 that names the mistake if the handler writes no
// response, exceeds MaxResponse, calls Commit or Rollback, or reports a success
// that cannot be committed.
func Idempotent(guard *idempotency.Guard, cfg IdempotentConfig) (func(http.Handler) http.Handler, error) {
	ownLimit := cfg.MaxResponse
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if guard == nil {
		return nil, errors.New("httpguard: guard is nil: create one with pgstore.NewTxGuard or idempotency.New")
	}
	guardConfig := guardInternals.Config(guard)
	i := &idempotent{
		IdempotentConfig: cfg, guard: guard, listed: headerSet(cfg.StoreHeaders...),
		transactional: guardInternals.IsTransactional(guard), reconciles: guardConfig.Reconciler != nil,
	}
	if i.transactional {
		if cfg.RunDegraded {
			return nil, fmt.Errorf("httpguard: %w: IdempotentConfig.RunDegraded is set, but a transactional guard cannot run a handler without its database", idempotency.ErrInvalid)
		}
		guardLimit := int64(guardConfig.MaxResponse)
		i.MaxResponse = min(cmp.Or(ownLimit, guardLimit), guardLimit)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { i.serve(w, r, next) })
	}, nil
}

var guardInternals = guardaccess.Internals.(interface {
	Config(*idempotency.Guard) idempotency.Config
	IsTransactional(*idempotency.Guard) bool
	DoUnrecorded(ctx context.Context, g *idempotency.Guard, operation, principal string, fn idempotency.Func) (idempotency.Info, error)
})

type idempotent struct {
	IdempotentConfig
	guard  *idempotency.Guard
	listed map[string]bool // set of StoreHeaders

	transactional bool // guard runs handlers in transactions
	reconciles    bool // guard has a Reconciler
}

func (i *idempotent) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if !slices.Contains(i.Methods, r.Method) {
		i.decline(w, r, next)
		return
	}
	lines := r.Header[i.KeyHeader]
	if len(lines) == 0 {
		i.serveKeyless(w, r, next)
		return
	}
	value, err := parseKey(lines, i.StrictSyntax)
	if err == nil && i.KeyPattern != nil && !i.KeyPattern.MatchString(value) {
		err = fmt.Errorf("the key must match the pattern %s", i.KeyPattern)
	}
	if err != nil {
		i.keyInvalidProblem(err).write(w, i.DocsURL)
		return
	}
	principal := i.Principal(r)
	if principal == "" {
		principalMissingProblem().write(w, i.DocsURL)
		return
	}
	body, r, err := bufferBody(w, r, i.MaxBody)
	if err != nil {
		bodyProblem(r, err).write(w, i.DocsURL)
		return
	}
	request := idempotency.Request{
		Key:         idempotency.Key{Operation: shortenKeyPart(i.Operation(r)), Principal: shortenKeyPart(principal), Value: value},
		RunDegraded: i.RunDegraded,
	}
	prints, opaque, err := i.fingerprints(r, body)
	if err != nil {
		notCanonicalProblem(err).write(w, i.DocsURL)
		return
	}
	request.Fingerprint, request.Alternates = prints[0], prints[1:]
	if i.transactional {
		i.runInTx(w, r, request, opaque, next)
		return
	}
	i.runOrReplay(w, r, request, opaque, next)
}

// serveKeyless handles a request that has a guarded method but no key.
func (i *idempotent) serveKeyless(w http.ResponseWriter, r *http.Request, next http.Handler) {
	switch {
	case i.Required:
		i.keyMissingProblem().write(w, i.DocsURL)
	case i.transactional:
		i.decline(w, r, i.keylessTx(next))
	default:
		i.decline(w, r, next)
	}
}

// shortenKeyPart fits text into the 255-byte limit of an idempotency.Key field
// by replacing its tail with a digest. Text that already looks shortened is
// shortened again. Otherwise a client could cause a collision by choosing the
// shortened form of another client's name as its own.
func shortenKeyPart(text string) string {
	const kept, mark = 128, " ~"
	looksShortened := len(text) == kept+len(mark)+2*sha256.Size && text[kept:kept+len(mark)] == mark
	if len(text) <= 255 && !looksShortened {
		return text
	}
	return fmt.Sprintf("%s%s%x", text[:kept], mark, sha256.Sum256([]byte(text)))
}

// runOrReplay runs next, replays its stored response, or writes a problem if
// neither is possible. If opaque is set, different fingerprints do not prove that
// the requests differ.
func (i *idempotent) runOrReplay(w http.ResponseWriter, r *http.Request, request idempotency.Request, opaque bool, next http.Handler) {
	rec := newRecorder(w, i.MaxResponse)
	result, info, err := i.guard.Do(r.Context(), request, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		if ex.Degraded {
			rec.Header().Set(degradedHeader, "true")
		}
		return i.classifyResponse(ctx, runHandler(ctx, ex, rec, r, next), rec)
	})
	switch {
	case info.Ran && err == nil && info.StoreErr != nil && i.StrictPersist && !rec.sent:
		notStoredProblem().write(w, i.DocsURL)
	case info.Ran:
		rec.finish()
	default:
		i.answerWithoutRunning(w, r, request.Key, opaque, result, err)
	}
}

// answerWithoutRunning replays result, or explains why the guard did not run the handler.
func (i *idempotent) answerWithoutRunning(w http.ResponseWriter, r *http.Request, k idempotency.Key, opaque bool, result idempotency.Result, err error) {
	switch {
	case err == nil:
		i.replay(w, r, result)
	case opaque && errors.Is(err, idempotency.ErrMismatch):
		i.notComparableProblem().write(w, i.DocsURL)
	default:
		i.problemForError(r, k, result, err).write(w, i.DocsURL)
	}
}

// classifyResponse converts a finished handler's response into the result or error
// that the guard expects.
func (i *idempotent) classifyResponse(ctx context.Context, run *Run, rec *recorder) (idempotency.Result, error) {
	effect := run.effect
	if rec.status == 0 && ctx.Err() != nil {
		// The handler was canceled before responding. The implicit 200 of
		// net/http would wrongly report success.
		i.outcomeUnknownProblem("", 0).write(rec, i.DocsURL)
		if effect == Final || effect == 0 {
			effect = Ambiguous
		}
	}
	rec.WriteHeader(http.StatusOK)
	if effect == 0 {
		effect = i.Decide(rec.status)
	}
	switch effect {
	case Final:
		return i.encodeResponse(rec), nil
	case NoEffect:
		return idempotency.Result{}, idempotency.NoEffect(statusError(rec.status))
	}
	if cause := context.Cause(ctx); cause != nil {
		return idempotency.Result{}, fmt.Errorf("%v: %w", statusError(rec.status), cause)
	}
	return idempotency.Result{}, statusError(rec.status)
}

// A statusError is the status of a response that is not stored.
type statusError int

func (e statusError) Error() string { return fmt.Sprintf("httpguard: response status %d", int(e)) }

// encodeResponse returns the recorded response in its stored form. If the
// response is too large, the result is a tombstone, which keeps only the status
// and the Location header.
func (i *idempotent) encodeResponse(rec *recorder) idempotency.Result {
	response, complete := rec.response(i.listed)
	if i.Redact != nil {
		response.Body = bytes.Clone(response.Body) // Redact must not alter the first client's response
		i.Redact(&response)
	}
	result := response.Result()
	if complete && int64(len(result.Response)) <= i.MaxResponse {
		return result
	}
	tombstone := Response{Status: response.Status, Header: http.Header{}}
	if location := response.Header.Get("Location"); location != "" {
		tombstone.Header.Set("Location", location)
	}
	result = tombstone.Result()
	result.Tombstone = true
	return result
}

// replay writes the stored response to w.
func (i *idempotent) replay(w http.ResponseWriter, r *http.Request, result idempotency.Result) {
	response, err := decodeResponse(result)
	if err != nil {
		replayUnavailableProblem("").write(w, i.DocsURL)
		return
	}
	if i.Current != nil {
		if response, err = i.Current(r, response); err != nil {
			storeUnavailableProblem().write(w, i.DocsURL)
			return
		}
	}
	// Filter the headers again: responses stored by a Reconciler or by the
	// handler's own transaction have not been filtered.
	length, flushed := response.Header["Content-Length"], response.Header["Transfer-Encoding"] != nil
	response.Header = storedHeader(nil, response.Header, i.listed)
	if length != nil {
		response.Header["Content-Length"] = length
	}
	w.Header().Set(replayedHeader, "true")
	response.Send(w) // ignore the error: the client may have disconnected
	if flushed {     // omit Content-Length, as the original response did
		http.NewResponseController(w).Flush()
	}
}

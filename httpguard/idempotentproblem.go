package httpguard

import (
	"errors"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// problemForError returns the problem for a request that was neither executed nor replayed.
func (x *exchange) problemForError(result idempotency.Result, err error) problem {
	var running *idempotency.InProgressError
	var undecided *idempotency.UnknownError
	switch {
	case errors.As(err, &running):
		p := x.inProgressProblem(x.statusURL(), running.RetryAfter)
		waitCutShort := x.Wait > 0 && x.r.Context().Err() != nil
		if waitCutShort && p.status == http.StatusAccepted {
			p.status = http.StatusServiceUnavailable // a shutdown must not look like success
		}
		return p
	case errors.As(err, &undecided):
		return x.outcomeUnknownProblem(x.statusURL(), undecided.RetryAfter)
	case x.opaque && errors.Is(err, idempotency.ErrMismatch):
		return x.notComparableProblem()
	case errors.Is(err, idempotency.ErrMismatch):
		return x.mismatchProblem()
	case errors.Is(err, idempotency.ErrNotReplayable):
		tombstone, _ := decodeResponse(result) // on error, omit Location
		return replayUnavailableProblem(tombstone.Header.Get("Location"))
	case errors.Is(err, idempotency.ErrInvalid):
		return misconfiguredProblem()
	case errors.Is(err, txscope.ErrNotReplicated):
		return x.notStoredProblem()
	}
	return x.storeUnavailableProblem() // also reached if the client disconnected
}

// statusURL returns the URL at which the client can check on the request, or "" if there is none or no key.
func (x *exchange) statusURL() string {
	if x.keyless {
		return ""
	}
	return x.StatusURL(x.r, x.request.Key)
}

// selectStatus returns the HTTP status code of the convention that IdempotentConfig.Statuses selects:
// draft for the IETF Idempotency-Key draft, or accepted for the older convention that answers 202.
func (i *idempotent) selectStatus(draft, accepted int) int {
	if i.Statuses == Accepted {
		return accepted
	}
	return draft
}

// pendingStatus returns the status for a request whose outcome is not known yet. Without a key, a
// client has nothing to poll, and would take 202 for success.
func (x *exchange) pendingStatus() int {
	if x.keyless {
		return http.StatusConflict
	}
	return x.selectStatus(http.StatusConflict, http.StatusAccepted)
}

// inProgressProblem returns the problem for a duplicate of a running request. location is the
// status URL, if any, and after is the delay to suggest before a retry.
func (x *exchange) inProgressProblem(location string, after time.Duration) problem {
	p := problem{
		status: x.pendingStatus(), name: "in-progress", title: "The request is in progress",
		detail:     "The original request is still being processed. Retry later with the same key to get its result.",
		retryAfter: max(after, time.Second), location: location,
	}
	if x.keyless {
		p.detail = "An identical request is still being processed, so this one was not. " + checkFirst
		p.retryAfter = time.Second // after KeylessWindow, a retry would run as a new request
	}
	return p
}

// checkFirst is the advice for a client without a key, whose retry could execute as a new request.
const checkFirst = "Check the result of the first request before you submit it again."

// outcomeUnknownProblem returns the problem for an operation that may or may not have taken effect.
func (x *exchange) outcomeUnknownProblem(location string, after time.Duration) problem {
	p := problem{
		status: x.pendingStatus(), name: "outcome-unknown", title: "The outcome is not known yet",
		detail: "An earlier attempt may or may not have succeeded. Retry later with the same key. " +
			"Do not use a new key, because the operation could be executed twice.",
		retryAfter: max(after, time.Second), location: location,
	}
	switch {
	case x.keyless:
		p.detail = "This request or an identical one was interrupted, and may have been processed. Check its result before you submit it again."
		p.retryAfter = 0
	case !x.reconciles:
		p.detail += " An operator of the service may have to resolve the request before a retry can succeed."
	}
	return p
}

// mismatchProblem returns the problem for a key that was already used for a different request.
func (i *idempotent) mismatchProblem() problem {
	return problem{
		status: i.selectStatus(http.StatusUnprocessableEntity, http.StatusConflict), name: "mismatch", title: "The key was used for a different request",
		detail: "This " + i.KeyHeader + " was already used for a different request. To retry, resend the original request unchanged. " +
			"Use a new key only for a new operation; otherwise the operation could be executed twice.",
	}
}

// notComparableProblem returns the problem for a reused key whose body differs from the original
// but may be equivalent. Resending it with a new key could execute the operation twice.
func (i *idempotent) notComparableProblem() problem {
	return problem{
		status: i.selectStatus(http.StatusUnprocessableEntity, http.StatusConflict), name: "not-comparable",
		title: "The key was used with a different body",
		detail: "This " + i.KeyHeader + " was already used with a different body, and the server cannot determine whether the two are equivalent " +
			"for this content type or encoding. To retry, resend the original bytes with the same key. A new key could execute the operation twice.",
	}
}

// keyMissingProblem returns the 400 for a request that has no key although Required is set.
func (i *idempotent) keyMissingProblem() problem {
	return problem{
		status: http.StatusBadRequest, name: "key-missing", title: i.KeyHeader + " is missing",
		detail: "This request requires the " + i.KeyHeader + " header. Use a new key for each operation and the same key for its retries.",
	}
}

// keyInvalidProblem returns the 400 for a malformed idempotency key. The client sees err's text.
func (i *idempotent) keyInvalidProblem(err error) problem {
	return problem{
		status: http.StatusBadRequest, name: "key-invalid", title: i.KeyHeader + " is invalid",
		detail: "The " + i.KeyHeader + " header is invalid: " + err.Error() + ".",
	}
}

// notCanonicalProblem returns the 400 for a body that cannot be fingerprinted, such as invalid JSON.
func notCanonicalProblem(err error) problem {
	p := problem{
		status: http.StatusBadRequest, name: "not-canonical", title: "The request body is ambiguous or invalid",
		detail: "The request body is invalid for its content type or can be parsed in more than one way. Correct it before retrying.",
	}
	var where *fingerprint.InputError
	if errors.As(err, &where) {
		p.detail += " Cause: " + where.Error() + "."
	}
	return p
}

// storeUnavailableProblem returns the 503 for a request that was not processed and may be retried.
func (x *exchange) storeUnavailableProblem() problem {
	p := problem{
		status: http.StatusServiceUnavailable, name: "store-unavailable", title: "The idempotency store is unavailable",
		detail: "This attempt was not processed. Retry later with the same key.", retryAfter: time.Second,
	}
	if x.keyless {
		p.detail = "The request was not processed. Retry later."
	}
	return p
}

// notStoredProblem returns the 503 for a request that may have run, but whose result may not be
// stored. Without a key it advises against a retry, which could execute as a new request.
func (x *exchange) notStoredProblem() problem {
	p := x.storeUnavailableProblem()
	p.detail = "The request may have been processed, but its result could not be stored. Retry later with the same key."
	if x.keyless {
		p.detail = "The request may have been processed. It had no idempotency key, so sending it again could execute the operation twice."
		p.retryAfter = 0
	}
	return p
}

// commitRefusedProblem returns the 503 for a commit that the database rejected. It omits the
// database's reason, which can contain other users' data.
func (x *exchange) commitRefusedProblem() problem {
	p := x.notStoredProblem()
	p.title = "The request could not be saved"
	advice := "Retry later with the same key."
	if x.keyless {
		advice = "You can submit the request again."
	}
	p.detail = "The database refused the commit, so nothing was saved. " + advice
	return p
}

// lockEndedProblem returns the 503 for a transaction rolled back because a lock from pgstore.Hold had ended.
func (x *exchange) lockEndedProblem() problem {
	p := x.storeUnavailableProblem()
	p.detail = "A lock was lost or released before the commit. " + p.detail
	return p
}

// deadlineProblem returns the 503 for a request without a key that was rolled back at its context's deadline.
func (x *exchange) deadlineProblem() problem {
	p := x.storeUnavailableProblem()
	p.title = "The request timed out"
	p.detail = "The request's deadline passed before the commit. " + p.detail
	return p
}

// notCurrentProblem returns the 503 that is sent instead of a replay if IdempotentConfig.Current,
// the user's function that brings a stored response up to date, returns an error.
func (x *exchange) notCurrentProblem() problem {
	if x.keyless {
		return x.notStoredProblem()
	}
	return x.storeUnavailableProblem()
}

// rolledBackProblem returns the 500 for a handler whose transaction was rolled back. cause says what it did wrong.
func rolledBackProblem(cause mistake) problem {
	return handlerFailedProblem("The handler " + string(cause) + ". Its transaction was rolled back.")
}

// txEndedProblem returns the 500 for a handler that itself called Commit or Rollback.
func txEndedProblem() problem {
	return handlerFailedProblem("The handler called Commit or Rollback, which only the guard may do. The request may have been processed.")
}

// handlerFailedProblem returns the 500 for a handler that broke a transactional guard's rules.
func handlerFailedProblem(detail string) problem {
	return problem{status: http.StatusInternalServerError, name: "handler-failed", title: "The handler failed", detail: detail}
}

// replayUnavailableProblem returns the 409 for a completed request whose response cannot be replayed.
func replayUnavailableProblem(location string) problem {
	return problem{
		status: http.StatusConflict, name: "replay-unavailable", title: "The original response is unavailable",
		detail:   "The request was already processed, but its response cannot be replayed. Do not retry.",
		location: location,
	}
}

// misconfiguredProblem returns the 500 for a request that the server's setup keeps from being
// checked for duplicates, as when outer middleware has consumed the body.
func misconfiguredProblem() problem {
	return problem{
		status: http.StatusInternalServerError, name: "misconfigured", title: "The service is misconfigured",
		detail: "The server cannot check this request for duplicates because of a configuration error. The request was not processed.",
	}
}

// rpcProblem returns the 500 with which a transactional guard rejects gRPC and Connect streams.
func rpcProblem() problem {
	p := misconfiguredProblem()
	p.detail = "The transactional guard cannot protect gRPC, gRPC-Web or Connect streams, because their failures have status 200. " +
		"The server should call Guard.Do in an interceptor instead. The request was not processed."
	return p
}

package httpguard

import (
	"errors"
	"net/http"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
)

// problemForError returns the problem for a request that was neither executed nor
// replayed.
func (i *idempotent) problemForError(r *http.Request, k idempotency.Key, result idempotency.Result, err error) problem {
	var running *idempotency.InProgressError
	var undecided *idempotency.UnknownError
	switch {
	case errors.As(err, &running):
		return i.inProgressProblem(i.StatusURL(r, k), running.RetryAfter)
	case errors.As(err, &undecided):
		return i.outcomeUnknownProblem(i.StatusURL(r, k), undecided.RetryAfter)
	case errors.Is(err, idempotency.ErrMismatch):
		return i.mismatchProblem()
	case errors.Is(err, idempotency.ErrNotReplayable):
		tombstone, _ := decodeResponse(result) // on error, omit Location
		return replayUnavailableProblem(tombstone.Header.Get("Location"))
	case errors.Is(err, idempotency.ErrInvalid):
		return misconfiguredProblem()
	}
	return storeUnavailableProblem() // also reached if the client disconnected
}

// selectStatus returns the status code for the configured Statuses preset.
func (i *idempotent) selectStatus(draft, accepted int) int {
	if i.Statuses == Accepted {
		return accepted
	}
	return draft
}

func (i *idempotent) inProgressProblem(location string, after time.Duration) problem {
	return problem{
		status: i.selectStatus(http.StatusConflict, http.StatusAccepted), name: "in-progress", title: "The request is in progress",
		detail:     "The original request is still being processed. Retry later with the same key to get its result.",
		retryAfter: max(after, time.Second), location: location,
	}
}

func (i *idempotent) outcomeUnknownProblem(location string, after time.Duration) problem {
	p := problem{
		status: i.selectStatus(http.StatusConflict, http.StatusAccepted), name: "outcome-unknown", title: "The outcome is not known yet",
		detail: "An earlier attempt may or may not have succeeded. Retry later with the same key. " +
			"Do not use a new key, because the operation could be executed twice.",
		retryAfter: max(after, time.Second), location: location,
	}
	if !i.reconciles {
		p.detail += " An operator of the service may have to resolve the request before a retry can succeed."
	}
	return p
}

func (i *idempotent) mismatchProblem() problem {
	return problem{
		status: i.selectStatus(http.StatusUnprocessableEntity, http.StatusConflict), name: "mismatch", title: "The key was used for a different request",
		detail: "This " + i.KeyHeader + " was already used for a different request. To retry, resend the original request unchanged. " +
			"Use a new key only for a new operation; otherwise the operation could be executed twice.",
	}
}

// notComparableProblem returns the problem for a body that differs from the
// original but may be equivalent. Resending it with a new key could execute the
// operation twice.
func (i *idempotent) notComparableProblem() problem {
	return problem{
		status: i.selectStatus(http.StatusUnprocessableEntity, http.StatusConflict), name: "not-comparable",
		title: "The key was used with a different body",
		detail: "This " + i.KeyHeader + " was already used with a different body, and the server cannot determine whether the two are equivalent " +
			"for this content type or encoding. To retry, resend the original bytes with the same key. A new key could execute the operation twice.",
	}
}

func (i *idempotent) keyMissingProblem() problem {
	return problem{
		status: http.StatusBadRequest, name: "key-missing", title: i.KeyHeader + " is missing",
		detail: "This request requires the " + i.KeyHeader + " header. Use a new key for each operation and the same key for its retries.",
	}
}

func (i *idempotent) keyInvalidProblem(why error) problem {
	return problem{
		status: http.StatusBadRequest, name: "key-invalid", title: i.KeyHeader + " is invalid",
		detail: "The " + i.KeyHeader + " header is invalid: " + why.Error() + ".",
	}
}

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

func storeUnavailableProblem() problem {
	return problem{
		status: http.StatusServiceUnavailable, name: "store-unavailable", title: "The idempotency store is unavailable",
		detail: "This attempt was not processed. Retry later with the same key.", retryAfter: time.Second,
	}
}

func notStoredProblem() problem {
	p := storeUnavailableProblem()
	p.detail = "The request may have been processed, but its result could not be stored. Retry later with the same key."
	return p
}

func keylessUnavailableProblem() problem {
	p := storeUnavailableProblem()
	p.detail = "The request was not processed. Retry later."
	return p
}

// keylessNotCommittedProblem invites no retry, because nothing would recognize it as one.
func keylessNotCommittedProblem() problem {
	p := storeUnavailableProblem()
	p.detail = "The request may have been processed. It had no idempotency key, so sending it again could execute the operation twice."
	p.retryAfter = 0
	return p
}

func rolledBackProblem(what mistake) problem {
	return handlerFailedProblem("The handler " + string(what) + ". Its transaction was rolled back.")
}

func txEndedProblem() problem {
	return handlerFailedProblem("The handler called Commit or Rollback, which only the guard may do. The request may have been processed.")
}

func handlerFailedProblem(detail string) problem {
	return problem{status: http.StatusInternalServerError, name: "handler-failed", title: "The handler failed", detail: detail}
}

func replayUnavailableProblem(location string) problem {
	return problem{
		status: http.StatusConflict, name: "replay-unavailable", title: "The original response is unavailable",
		detail:   "The request was already processed, but its response cannot be replayed. Do not retry.",
		location: location,
	}
}

func misconfiguredProblem() problem {
	return problem{
		status: http.StatusInternalServerError, name: "misconfigured", title: "The service is misconfigured",
		detail: "The server cannot check this request for duplicates because of a configuration error. The request was not processed.",
	}
}

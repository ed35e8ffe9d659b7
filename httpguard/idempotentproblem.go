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
		tombstone, _ := decodeResponse(result) // without one there is no Location
		return replayUnavailableProblem(tombstone.Header.Get("Location"))
	case errors.Is(err, idempotency.ErrInvalid):
		return misconfiguredProblem()
	}
	return storeUnavailableProblem() // or the client has gone, and nobody reads this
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
		detail:     "The same request is being worked on. Send it again later, with the same key, for its result.",
		retryAfter: max(after, time.Second), location: location,
	}
}

func (i *idempotent) outcomeUnknownProblem(location string, after time.Duration) problem {
	return problem{
		status: i.selectStatus(http.StatusConflict, http.StatusAccepted), name: "outcome-unknown", title: "The outcome is not known yet",
		detail: "An earlier attempt may or may not have succeeded. Send the request again later, with the same key; " +
			"do not send it with another.",
		retryAfter: max(after, time.Second), location: location,
	}
}

func (i *idempotent) mismatchProblem() problem {
	return problem{
		status: i.selectStatus(http.StatusUnprocessableEntity, http.StatusConflict), name: "mismatch", title: "The key was used for another request",
		detail: "This " + i.KeyHeader + " has been used for a request that differs. If this was to be a retry of that, " +
			"send it as it was: with another key it may be done twice. Only a new request takes a key of its own.",
	}
}

// notComparableProblem returns the problem for a body that differs from the
// original but may be equivalent. Resending it with a new key could execute the
// operation twice.
func (i *idempotent) notComparableProblem() problem {
	return problem{
		status: i.selectStatus(http.StatusUnprocessableEntity, http.StatusConflict), name: "not-comparable",
		title: "The body differs from the one that the key came with",
		detail: "This " + i.KeyHeader + " has come with other bytes, and whether they say the same cannot be told from this type " +
			"or encoding. If it is a retry, send the very bytes that were sent first, and do not change the key: it may be done twice.",
	}
}

func (i *idempotent) keyMissingProblem() problem {
	return problem{
		status: http.StatusBadRequest, name: "key-missing", title: i.KeyHeader + " is missing",
		detail: "This request needs the header " + i.KeyHeader + ": a fresh one for each request, and the same for each retry of it.",
	}
}

func (i *idempotent) keyInvalidProblem(why error) problem {
	return problem{
		status: http.StatusBadRequest, name: "key-invalid", title: i.KeyHeader + " cannot be used",
		detail: "The " + i.KeyHeader + " cannot be used: " + why.Error() + ".",
	}
}

func notCanonicalProblem(err error) problem {
	p := problem{
		status: http.StatusBadRequest, name: "not-canonical", title: "The body is ambiguous or invalid",
		detail: "The body is not what its type says, or two readers may understand it differently. Do not send it again as it is.",
	}
	var where *fingerprint.InputError
	if errors.As(err, &where) {
		p.detail += " At " + where.Error() + "."
	}
	return p
}

func storeUnavailableProblem() problem {
	return problem{
		status: http.StatusServiceUnavailable, name: "store-unavailable", title: "Requests with a key cannot be taken now",
		detail: "Nothing has been done by this request. Send it again later, with the same key.", retryAfter: time.Second,
	}
}

func notStoredProblem() problem {
	p := storeUnavailableProblem()
	p.detail = "The request may have been carried out, and its result could not be kept. Send it again later, with the same key."
	return p
}

func replayUnavailableProblem(location string) problem {
	return problem{
		status: http.StatusConflict, name: "replay-unavailable", title: "Done, but the answer cannot be repeated",
		detail:   "The request has been carried out, and its answer was not kept. Do not send it again.",
		location: location,
	}
}

func misconfiguredProblem() problem {
	return problem{
		status: http.StatusInternalServerError, name: "misconfigured", title: "The service is misconfigured",
		detail: "The server could not build a key for this request. Nothing has been done.",
	}
}

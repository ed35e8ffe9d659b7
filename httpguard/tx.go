package httpguard

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// runInTx runs next in a transaction that also stores its response, and answers once that has
// ended. If the guard does not run next, runInTx replays the stored response or sends a problem.
func (i *idempotent) runInTx(w http.ResponseWriter, r *http.Request, c guardCall, next http.Handler) {
	rec := newTxRecorder(w, i.MaxResponse)
	ctx, removeKept := keepUploads(r.Context())
	defer removeKept()
	result, info, err := i.guard.DoWith(ctx, c.Request, c.Options, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		ending := i.chooseEnding(c, runHandler(ctx, ex, rec, r, next), rec)
		if ending != nil && ending != guardcall.ErrReject {
			return idempotency.Result{}, ending
		}
		result := i.encodeResponse(rec)
		if result.Tombstone {
			return idempotency.Result{}, tooLargeMistake(rec.limit)
		}
		return result, ending
	})
	if !info.Ran {
		i.answerWithoutRunning(w, r, c, result, err)
		return
	}
	i.answerAfterTx(w, r, c, rec, err)
}

// maxUnstored limits a response that no record stores, because it waits for the commit in memory.
const maxUnstored = 64 << 20

// runUnrecorded runs next in a transaction for a keyless request, without checking for duplicates.
func (i *idempotent) runUnrecorded(w http.ResponseWriter, r *http.Request, principal string, next http.Handler) {
	c := guardCall{Options: guardcall.Options{NoRecord: true, SharedDeadline: true}, keyless: true}
	_, r, ok := bufferOrReject(w, r, i.MaxBody, i.DocsURL) // a slow client must not hold a connection
	if !ok {
		return
	}
	defer removeUploads(r, r.MultipartForm)
	rec := newTxRecorder(w, max(i.MaxResponse, maxUnstored))
	ctx, removeKept := keepUploads(r.Context())
	defer removeKept()
	buffered := r.Body.(*bufferedBody)
	c.Key = i.scopeKey(r, principal, "")
	rewindUnlessReplaced(r, buffered)
	_, info, err := i.guard.DoWith(ctx, c.Request, c.Options,
		func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{}, i.chooseEnding(c, runHandler(ctx, ex, rec, r, next), rec)
		})
	if !info.Ran {
		i.problemForError(r, c, idempotency.Result{}, err).write(w, r, i.DocsURL)
		return
	}
	i.answerAfterTx(w, r, c, rec, err)
}

// chooseEnding tells the guard how to end the transaction of a handler that has returned. It returns
// nil to commit, guardcall.ErrReject to commit only the record, or the reason to roll back.
func (i *idempotent) chooseEnding(c guardCall, run *Run, rec *recorder) error {
	switch {
	case rec.status == 0 && isEchoOrGin(rec.w):
		return errRouterSilence
	case rec.status == 0: // a router may be about to send an error
		return mistake("wrote no response")
	case failsWithStatusOK(rec.snapshot):
		return mistake("answered in a protocol that reports failures with status 200")
	case rec.overflowed:
		return tooLargeMistake(rec.limit)
	case rec.isTruncated():
		return mistake("wrote a response shorter than its Content-Length")
	case run.effect == Final:
		return nil
	}
	effect := i.decideEffect(c, run, rec.status)
	success := rec.status < http.StatusBadRequest
	switch {
	case success && rec.failedLate:
		return mistake(fmt.Sprintf("reported status 500 after status %d, as after a recovered panic", rec.status))
	case success && effect == Final:
		return nil
	case success:
		return mistake(fmt.Sprintf("reported success with status %d, but Run.Means or Decide asked for a rollback", rec.status))
	case effect == Final && !c.keyless:
		return guardcall.ErrReject
	case effect == NoEffect:
		return idempotency.NoEffect(statusError(rec.status))
	}
	return statusError(rec.status)
}

// A mistake is an error by a handler that keeps the guard from committing and from sending the
// handler's response. Its text continues "The handler", and is sent to the client.
type mistake string

// Error says what the handler did wrong, such as writing no response, that kept its transaction from committing.
func (m mistake) Error() string { return "httpguard: the handler " + string(m) }

// tooLargeMistake returns the error that rolls back a handler whose response exceeds MaxResponse.
func tooLargeMistake(limit int64) mistake {
	return mistake(fmt.Sprintf("wrote a response larger than MaxResponse (%d bytes)", limit))
}

// answerAfterTx responds once the transaction has ended with err. It sends the handler's response
// after a commit, or after a rollback that its status caused. Otherwise, or if the handler misused
// the transaction or lost a lock, it sends a problem.
func (i *idempotent) answerAfterTx(w http.ResponseWriter, r *http.Request, c guardCall, rec *recorder, err error) {
	if err != nil {
		retractSuccess(w)
	}
	cause, isMistake := errors.AsType[mistake](err)
	holdMistake, misusedHold := errors.AsType[txscope.HoldMistake](err)
	_, reportedFailure := errors.AsType[statusError](err)
	switch {
	case errors.Is(err, txscope.ErrEnded):
		txEndedProblem().write(w, r, i.DocsURL)
	case misusedHold:
		rolledBackProblem(mistake(holdMistake)).write(w, r, i.DocsURL)
	case errors.Is(err, txscope.ErrLockEnded):
		c.lockEndedProblem().write(w, r, i.DocsURL)
	case err == nil, reportedFailure:
		rec.finish()
	case errors.Is(err, txscope.ErrTimeout):
		rolledBackProblem("exceeded ExecTimeout").write(w, r, i.DocsURL)
	case errors.Is(err, txscope.ErrStatementFailed):
		rolledBackProblem("reported success after a failed statement").write(w, r, i.DocsURL)
	case isMistake:
		rolledBackProblem(cause).write(w, r, i.DocsURL)
	case errors.Is(err, txscope.ErrCommitRefused):
		c.commitRefusedProblem().write(w, r, i.DocsURL)
	default:
		c.notStoredProblem().write(w, r, i.DocsURL)
	}
}

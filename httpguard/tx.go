package httpguard

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/httpguard/internal/recorder"
	"github.com/quorumlock/quorumlock/httpguard/internal/reqbody"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// runInTx runs next in a transaction that also stores its response, and answers once that has
// ended. If the guard does not run next, runInTx replays the stored response or sends a problem.
func (i *idempotent) runInTx(w http.ResponseWriter, r *http.Request, c guardCall, next http.Handler) {
	rec := recorder.NewTx(w, i.MaxResponse)
	ctx, removeKept := reqbody.KeepUploads(r.Context())
	defer removeKept()
	result, info, err := i.guard.DoWith(ctx, c.Request, c.Options, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		ending := i.chooseEnding(w, c, runHandler(ctx, ex, rec, r, next), rec)
		if ending != nil && ending != guardcall.ErrReject {
			return idempotency.Result{}, ending
		}
		result := i.encodeResponse(rec)
		if result.Tombstone {
			return idempotency.Result{}, tooLargeMistake(i.MaxResponse)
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
	defer reqbody.RemoveUploads(r, r.MultipartForm)
	rec := recorder.NewTx(w, max(i.MaxResponse, maxUnstored))
	ctx, removeKept := reqbody.KeepUploads(r.Context())
	defer removeKept()
	buffered := r.Body.(*reqbody.Body)
	c.Key = i.scopeKey(r, principal, "")
	reqbody.RewindUnlessReplaced(r, buffered)
	_, info, err := i.guard.DoWith(ctx, c.Request, c.Options,
		func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{}, i.chooseEnding(w, c, runHandler(ctx, ex, rec, r, next), rec)
		})
	if !info.Ran {
		i.problemForError(r, c, idempotency.Result{}, err).write(w, r, i.DocsURL)
		return
	}
	i.answerAfterTx(w, r, c, rec, err)
}

// chooseEnding tells the guard how to end the transaction of a handler that has returned. It returns
// nil to commit, guardcall.ErrReject to commit only the record, or the reason to roll back.
func (i *idempotent) chooseEnding(w http.ResponseWriter, c guardCall, run *Run, rec *recorder.Recorder) error {
	switch {
	case rec.State().Status == 0 && recorder.IsEchoOrGin(w):
		return errRouterSilence
	case rec.State().Status == 0: // a router may be about to send an error
		return mistake("wrote no response")
	case failsWithStatusOK(rec.State().Header):
		return mistake("answered in a protocol that reports failures with status 200")
	case rec.State().Overflowed:
		return tooLargeMistake(rec.Limit())
	case rec.State().Truncated:
		return mistake("wrote a response shorter than its Content-Length")
	case run.effect == Final:
		return nil
	}
	effect := i.decideEffect(c, run, rec.State().Status)
	success := rec.State().Status < http.StatusBadRequest
	switch {
	case success && rec.State().FailedLate:
		return mistake(fmt.Sprintf("reported status 500 after status %d, as after a recovered panic", rec.State().Status))
	case success && effect == Final:
		return nil
	case success:
		return mistake(fmt.Sprintf("reported success with status %d, but Run.Means or Decide asked for a rollback", rec.State().Status))
	case effect == Final && !c.keyless:
		return guardcall.ErrReject
	case effect == NoEffect:
		return idempotency.NoEffect(statusError(rec.State().Status))
	}
	return statusError(rec.State().Status)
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
func (i *idempotent) answerAfterTx(w http.ResponseWriter, r *http.Request, c guardCall, rec *recorder.Recorder, err error) {
	if err != nil {
		recorder.RetractSuccess(w)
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
		rec.Finish()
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

// errRouterSilence reports that a handler behind Echo or Gin wrote no response. It is stored as the
// reason for an unknown outcome, so it must be short.
const errRouterSilence = mistake("wrote no response inside the guard, and Echo and Gin can send an error later: use the recipe in quorumlock's examples/routers, before your error middleware")

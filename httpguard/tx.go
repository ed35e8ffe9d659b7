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

// txPolicy is the policy of a transactional guard. It sends nothing until the transaction has ended.
type txPolicy struct{}

func (txPolicy) refusesProtocol(h http.Header) bool { return failsWithStatusOK(h) }
func (txPolicy) runsUnrecorded() bool               { return true }

// maxUnstored limits a response that no record stores, because it waits for the commit in memory.
const maxUnstored = 64 << 20

func (txPolicy) prepare(x *exchange) (context.Context, func()) {
	limit := x.MaxResponse
	if x.options.NoRecord {
		limit = max(limit, maxUnstored)
	}
	x.rec = recorder.NewTx(x.w, limit)
	return reqbody.KeepUploads(x.r.Context())
}

func (txPolicy) judge(ctx context.Context, x *exchange, run *Run) (idempotency.Result, error) {
	ending := chooseEnding(x, run)
	if ending == guardcall.ErrReject && txscope.From(ctx).MissedLock() {
		ending = idempotency.NoEffect(statusError(x.rec.State().Status)) // a retry may get the lock
	}
	rollback := ending != nil && ending != guardcall.ErrReject
	if rollback || x.options.NoRecord {
		return idempotency.Result{}, ending
	}
	result := x.encodeResponse()
	if result.Tombstone {
		return idempotency.Result{}, tooLargeMistake(x.MaxResponse)
	}
	return result, ending
}

// chooseEnding tells the guard how to end the transaction of a handler that has returned. It returns
// nil to commit, guardcall.ErrReject to commit only the record, or the reason to roll back.
func chooseEnding(x *exchange, run *Run) error {
	state := x.rec.State()
	switch {
	case state.Status == 0 && recorder.IsEchoOrGin(x.w):
		return errRouterSilence
	case state.Status == 0: // a router may be about to send an error
		return mistake("wrote no response")
	case failsWithStatusOK(state.Header):
		return mistake("answered in a protocol that reports failures with status 200")
	case state.Overflowed:
		return tooLargeMistake(state.Limit)
	case state.Truncated:
		return mistake("wrote a response shorter than its Content-Length")
	case run.effect == Final:
		return nil
	}
	effect := x.decideEffect(run, state.Status)
	success := state.Status < http.StatusBadRequest
	switch {
	case success && state.FailedLate:
		return mistake(fmt.Sprintf("reported status 500 after status %d, as after a recovered panic", state.Status))
	case success && effect == Final:
		return nil
	case success:
		return mistake(fmt.Sprintf("reported success with status %d, but Run.Means or Decide asked for a rollback", state.Status))
	case effect == Final && !x.keyless:
		return guardcall.ErrReject
	case effect == NoEffect:
		return idempotency.NoEffect(statusError(state.Status))
	}
	return statusError(state.Status)
}

// A mistake is an error by a handler that keeps the guard from committing and from sending the
// handler's response. Its text continues "The handler", and is sent to the client.
type mistake string

// Error says what the handler did wrong, such as writing no response, that kept its transaction from committing.
func (m mistake) Error() string { return "httpguard: the handler " + string(m) }

// errRouterSilence reports that a handler behind Echo or Gin wrote no response. It is stored as the
// reason for an unknown outcome, so it must be short.
const errRouterSilence = mistake("wrote no response inside the guard, and Echo and Gin can send an error later: use the recipe in quorumlock's examples/routers, before your error middleware")

// tooLargeMistake returns the error that rolls back a handler whose response exceeds MaxResponse.
func tooLargeMistake(limit int64) mistake {
	return mistake(fmt.Sprintf("wrote a response larger than MaxResponse (%d bytes)", limit))
}

// answer responds once the transaction has ended with err. It sends the handler's response
// after a commit, or after a rollback that its status caused. Otherwise, or if the handler misused
// the transaction or lost a lock, it sends a problem.
func (txPolicy) answer(x *exchange, _ idempotency.Info, err error) {
	if err != nil {
		recorder.RetractSuccess(x.w)
	}
	cause, isMistake := errors.AsType[mistake](err)
	holdMistake, misusedHold := errors.AsType[txscope.HoldMistake](err)
	_, reportedFailure := errors.AsType[statusError](err)
	switch {
	case errors.Is(err, txscope.ErrEnded):
		x.fail(txEndedProblem())
	case misusedHold:
		x.fail(rolledBackProblem(mistake(holdMistake)))
	case errors.Is(err, txscope.ErrLockEnded):
		x.fail(x.lockEndedProblem())
	case err == nil, reportedFailure:
		x.rec.Finish()
	case errors.Is(err, txscope.ErrTimeout):
		x.fail(rolledBackProblem("exceeded ExecTimeout"))
	case errors.Is(err, txscope.ErrDeadline):
		x.fail(x.deadlineProblem())
	case errors.Is(err, txscope.ErrStatementFailed):
		x.fail(rolledBackProblem("reported success after a failed statement"))
	case isMistake:
		x.fail(rolledBackProblem(cause))
	case errors.Is(err, txscope.ErrCommitRefused):
		x.fail(x.commitRefusedProblem())
	default:
		x.fail(x.notStoredProblem())
	}
}

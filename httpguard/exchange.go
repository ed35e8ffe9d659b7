package httpguard

import (
	"context"
	"net/http"

	"github.com/quorumlock/quorumlock/httpguard/internal/recorder"
	"github.com/quorumlock/quorumlock/httpguard/internal/reqbody"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/guardcall"
)

// An exchange is one request that Idempotent guards, and its response.
type exchange struct {
	*idempotent
	w http.ResponseWriter
	r *http.Request

	request idempotency.Request // identifies r to the guard
	options guardcall.Options
	path    pathMark // the path that a stored response must be for
	keyless bool     // the client sent no idempotency key
	opaque  bool     // the body is not fully normalized, so an equivalent one may fail to match

	rec   *recorder.Recorder // withholds the handler's response; set by policy.prepare
	ended context.Context    // done once the client has its answer
}

// A policy translates between HTTP and one kind of guard. It is a txPolicy or a leasePolicy.
type policy interface {
	// refusesProtocol reports whether a request with the header h must not run.
	refusesProtocol(h http.Header) bool

	// runsUnrecorded reports whether the guard also runs the requests that get no record.
	runsUnrecorded() bool

	// prepare sets x.rec. It returns the context for the guard, and a function to call after the answer.
	prepare(x *exchange) (ctx context.Context, cleanUp func())

	// judge returns the results of the idempotency.Func, for a handler that has returned.
	judge(ctx context.Context, x *exchange, run *Run) (idempotency.Result, error)

	// answer responds after the guard has run the handler, and has returned info and err.
	answer(x *exchange, info idempotency.Info, err error)
}

// newExchange returns the exchange for r, whose idempotency key is key, or "" if it has none.
func (i *idempotent) newExchange(w http.ResponseWriter, r *http.Request, principal, key string) *exchange {
	return &exchange{
		idempotent: i, w: w, r: r, keyless: key == "",
		request: idempotency.Request{Key: idempotency.Key{Principal: shortenKeyPart(principal), Value: key}, RunDegraded: i.RunDegraded},
		options: guardcall.Options{Wait: i.Wait, SharedDeadline: true},
	}
}

// do takes every guarded request through the same steps: read, identify, execute and answer.
func (x *exchange) do(next http.Handler) idempotency.Info {
	body, r, ok := bufferOrReject(x.w, x.r, x.MaxBody, x.DocsURL) // a slow client must not hold a connection
	if !ok {
		return idempotency.Info{}
	}
	x.r = r
	defer reqbody.RemoveUploads(r, r.MultipartForm)

	if err := x.identify(body); err != nil {
		x.fail(notCanonicalProblem(err))
		return idempotency.Info{}
	}

	ended, end := context.WithCancel(context.Background())
	defer end()
	x.ended = ended
	ctx, cleanUp := x.policy.prepare(x)
	defer cleanUp()
	result, info, err := x.guard.DoWith(ctx, x.request, x.options, func(ctx context.Context, ex *idempotency.Execution) (idempotency.Result, error) {
		return x.policy.judge(ctx, x, x.runHandler(ctx, ex, next))
	})

	switch {
	case info.Ran:
		x.policy.answer(x, info, err)
	case x.path.conflictsWith(result.Response):
		x.fail(x.mismatchProblem())
	case err != nil:
		x.fail(x.problemForError(result, err))
	default:
		x.replay(result)
	}
	return info
}

// runHandler calls next with the recorder and a Run for ex, and returns that Run. A panic discards the buffer.
func (x *exchange) runHandler(ctx context.Context, ex *idempotency.Execution, next http.Handler) *Run {
	returned := false
	defer func() {
		if !returned {
			x.rec.Abort()
		}
	}()
	if ex.Degraded {
		x.rec.Writer().Header().Set(degradedHeader, "true")
	}
	run := &Run{Execution: ex, exchange: x}
	//lint:ignore SA1029 see runKey
	reqbody.ServeCopy(next, x.rec.Writer(), x.r.WithContext(context.WithValue(ctx, runKey, run)))
	returned = true
	return run
}

// fail sends p in place of the handler's response.
func (x *exchange) fail(p problem) { p.write(x.w, x.r, x.DocsURL) }

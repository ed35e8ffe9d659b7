package pgstore

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"runtime/debug"

	"github.com/quorumlock/quorumlock/internal/txscope"
)

// AfterCommit arranges for f to run once the writes of the operation that ctx belongs to are known
// to have committed. Use it to invalidate a cache or to wake a worker. A crash or an unconfirmed
// commit loses f, and a retry may then be replayed without it. For anything that must happen,
// insert a row into an outbox table through [Tx].
//
// The functions run once, in the order of their registration. They run after the connection and
// the locks of [Hold] are free, and before [idempotency.Guard.Do] returns or the response is sent.
// A duplicate of the request may be answered earlier. Rolling back to a savepoint cancels none of
// them. Each gets a context with the values of ctx, no transaction, and a new ExecTimeout. A
// request's uploaded files remain readable until the functions have run.
//
// While the functions run, a request's KeylessWindow restarts after each third of it, so that another
// click remains a duplicate. A restart needs a free connection: if the pool is full, the window can end.
//
// A call after the operation has returned follows the outcome of its transaction too. If ctx does
// not come from a transactional Guard, AfterCommit calls f(ctx) at once.
//
// If f panics, the operation still succeeds and the other functions still run. The panic is logged
// with its stack, to the ErrorLog of the request's [http.Server] or else to the standard logger.
func AfterCommit(ctx context.Context, f func(context.Context)) {
	call := func(ctx context.Context) {
		defer logPanic(ctx)
		f(ctx)
	}
	scope := txscope.From(ctx)
	if scope == nil {
		call(ctx)
		return
	}
	scope.AfterCommit(ctx, call)
}

// logPanic recovers and logs a panic of an AfterCommit function, and must be deferred. The client would
// otherwise take a committed order for a failure, and a retry without a key would order again.
func logPanic(ctx context.Context) {
	p := recover()
	if p == nil {
		return
	}
	logger := log.Default()
	if server, ok := ctx.Value(http.ServerContextKey).(*http.Server); ok && server.ErrorLog != nil {
		logger = server.ErrorLog
	}
	logger.Printf("pgstore: panic in a function of AfterCommit: %q\n%s", fmt.Sprint(p), debug.Stack())
}

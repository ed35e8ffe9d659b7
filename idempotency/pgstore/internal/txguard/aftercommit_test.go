package txguard_test

import (
	"context"
	"io"
	"log"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestAfterCommitGetsValuesAndNewTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		type userKey struct{}
		db := new(fakeDB)
		db.maxConns.Store(1)
		g := db.guard(t, idempotency.Config{ExecTimeout: time.Minute})
		check := func(ctx context.Context) {
			if user, tx := ctx.Value(userKey{}), pgstore.TxPgx[*fakeTx](ctx); user != "u1" || tx != nil {
				t.Errorf("got user %v and transaction %v, want u1 and none", user, tx)
			}
			begun := time.Now()
			wantError(t, operate(ctx, g, succeed), nil) // needs the only turn
			<-ctx.Done()
			wantElapsed(t, begun, time.Minute)
		}
		request, cancel := context.WithTimeout(context.WithValue(t.Context(), userKey{}, "u1"), time.Second)
		defer cancel()
		wantError(t, operate(request, g, func(ctx context.Context) error {
			pgstore.AfterCommit(ctx, check)
			pgstore.AfterCommit(ctx, check)
			time.Sleep(50 * time.Second)
			return nil
		}), nil)
		db.wantEvents(t, "commit commit commit")
	})
}

func TestLateAfterCommitFollowsOutcome(t *testing.T) {
	for commitErr, want := range map[error]string{nil: "commit first second committing nested late", io.EOF: "commit"} {
		var operation context.Context
		db := new(fakeDB)
		db.commit = func(context.Context) error {
			pgstore.AfterCommit(operation, db.logging("committing"))
			return commitErr
		}
		operate(t.Context(), db.guard(t, idempotency.Config{}), func(ctx context.Context) error {
			operation = ctx
			pgstore.AfterCommit(ctx, func(context.Context) {
				pgstore.AfterCommit(operation, db.logging("nested"))
				db.log("first")
			})
			pgstore.AfterCommit(ctx, db.logging("second"))
			return nil
		})
		pgstore.AfterCommit(operation, func(ctx context.Context) {
			wantError(t, ctx.Err(), nil)
			db.log("late")
		})
		db.wantEvents(t, want)
	}
}

func TestAfterCommitRunsAtOnceWithoutTransaction(t *testing.T) {
	db := new(fakeDB)
	pgstore.AfterCommit(t.Context(), db.logging("ran"))
	db.wantEvents(t, "ran")
}

func TestAfterCommitLogsPanicAndContinues(t *testing.T) {
	var standard, server strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&standard)
	served := context.WithValue(t.Context(), http.ServerContextKey, &http.Server{ErrorLog: log.New(&server, "", 0)})
	for output, ctx := range map[*strings.Builder]context.Context{&standard: t.Context(), &server: served} {
		db := new(fakeDB)
		wantError(t, operate(ctx, db.guard(t, idempotency.Config{}), func(ctx context.Context) error {
			pgstore.AfterCommit(ctx, func(context.Context) { panic("two\nlines") })
			pgstore.AfterCommit(ctx, db.logging("second"))
			return nil
		}), nil)
		db.wantEvents(t, "commit second")
		if got := output.String(); strings.Count(got, `two\nlines`) != 1 || !strings.Contains(got, "aftercommit_test.go") {
			t.Errorf("got log %q, want one quoted panic with its stack", got)
		}
	}
}

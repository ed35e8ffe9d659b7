package txguard_test

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"runtime"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/txscope"
)

// A loggingLocker grants every lock, and logs its release.
type loggingLocker struct{ db *fakeDB }

func (l loggingLocker) DoAll(ctx context.Context, keys []string, fn func(context.Context, []string) error) error {
	defer l.db.log("release")
	return fn(ctx, keys)
}

func TestTransactionEndings(t *testing.T) {
	panics := func(context.Context) error { panic("broken") }
	exits := func(context.Context) error {
		runtime.Goexit()
		return nil
	}
	nilError := func(ctx context.Context) error {
		pgstore.Hold(ctx, loggingLocker{}, "k") // a mistake, which the guard looks for in the error
		return (*fs.PathError)(nil)
	}
	for name, test := range map[string]struct {
		fn, commit  func(context.Context) error
		rollbackErr error

		aborts bool // Do does not return
		err    error
		stored bool
		events string // when Do ends
		later  string // five seconds afterward, if they differ
	}{
		"success":               {fn: succeed, stored: true, events: "commit release after"},
		"rejection":             {fn: failWith(guardcall.ErrReject), stored: true, events: "reject release"},
		"error":                 {fn: failWith(io.EOF), err: io.EOF, stored: true, events: "rollback release"},
		"panic":                 {fn: panics, aborts: true, events: "rollback release"},
		"Goexit":                {fn: exits, aborts: true, events: "rollback release"},
		"panic in Unwrap":       {fn: nilError, aborts: true, events: "rollback release"},
		"timeout":               {fn: awaitCancel, err: context.DeadlineExceeded, stored: true, events: "rollback release"},
		"ignored timeout":       {fn: sleepFor(time.Hour), err: context.DeadlineExceeded, stored: true, events: "rollback release"},
		"failed rollback":       {fn: failWith(io.EOF), rollbackErr: io.ErrClosedPipe, err: io.EOF, events: "rollback release"},
		"ended, then failed":    {fn: failWith(io.EOF), rollbackErr: txscope.ErrEnded, err: txscope.ErrEnded, events: "rollback release"},
		"ended, then succeeded": {fn: succeed, commit: failWith(txscope.ErrEnded), err: txscope.ErrEnded, events: "commit release"},
		"refused commit":        {fn: succeed, commit: failWith(txscope.ErrRolledBack), err: txscope.ErrRolledBack, events: "commit release"},
		"lost reply":            {fn: succeed, commit: failWith(io.EOF), err: idempotency.ErrUnknown, events: "commit", later: "commit release"},
		"silent commit":         {fn: succeed, commit: awaitCancel, err: idempotency.ErrUnknown, events: "commit", later: "commit release"},
		"panic in commit":       {fn: succeed, commit: panics, aborts: true, events: "commit", later: "commit release"},
		"unconfirmed rejection": {fn: failWith(guardcall.ErrReject), commit: failWith(io.EOF), err: idempotency.ErrUnknown, events: "reject release"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				db := &fakeDB{commit: test.commit, rollbackErr: test.rollbackErr}
				db.maxConns.Store(1)
				g := db.guard(t, idempotency.Config{})
				info, _, err := attempt(t, g, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
					_, err := pgstore.Hold(ctx, loggingLocker{db}, "k")
					wantError(t, err, nil)
					pgstore.AfterCommit(ctx, db.logging("after"))
					return idempotency.Result{}, test.fn(ctx)
				})
				wantError(t, err, test.err)
				if info.Ran == test.aborts || info.Stored != test.stored {
					t.Errorf("got %+v, want Ran = %v and Stored = %v", info, !test.aborts, test.stored)
				}
				db.wantEvents(t, test.events)
				ended := time.Now()
				wantError(t, g.Wait(t.Context()), nil)
				db.wantEvents(t, cmp.Or(test.later, test.events))
				if test.later != "" {
					wantElapsed(t, ended, 5*time.Second)
				}

				db.commit = nil
				wantError(t, operate(t.Context(), g, succeed), nil) // needs the only turn
			})
		})
	}
}

func TestWaitCoversExecutionThatStartsWhileLocksAreKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := &fakeDB{commit: failWith(io.EOF)}
		g := db.guard(t, idempotency.Config{})
		operate(t.Context(), g, func(ctx context.Context) error {
			_, err := pgstore.Hold(ctx, loggingLocker{db}, "k")
			return err
		})
		begun := time.Now()
		time.AfterFunc(time.Second, func() { operate(t.Context(), g, sleepFor(9*time.Second)) })
		wantError(t, g.Wait(t.Context()), nil)
		wantElapsed(t, begun, 10*time.Second)
	})
}

func TestTransactionRollsBackLargeResponse(t *testing.T) {
	db := new(fakeDB)
	_, _, err := db.guard(t, idempotency.Config{MaxResponse: 3}).Do(t.Context(), asked, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
		return idempotency.Result{Response: []byte("four")}, nil
	})
	if err == nil {
		t.Error("Do succeeded")
	}
	db.wantEvents(t, "rollback")
}

func TestTransactionRollsBackLateClaim(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		db := &fakeDB{claim: func(context.Context) (idempotency.Outcome, error) {
			time.Sleep(time.Hour)
			return idempotency.Created, nil
		}}
		db.maxConns.Store(1)
		g := db.guard(t, idempotency.Config{})
		wantError(t, operate(t.Context(), g, succeed), idempotency.ErrStoreUnavailable)
		wantError(t, g.Wait(t.Context()), nil)
		db.claim = nil
		wantError(t, operate(t.Context(), g, succeed), nil)
		db.wantEvents(t, "rollback commit")
	})
}

func TestTransactionDoesNotBeginForInvalidCall(t *testing.T) {
	db := new(fakeDB)
	g := db.guard(t, idempotency.Config{})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, operate(canceled, g, succeed), context.Canceled)

	degraded := asked
	degraded.RunDegraded = true
	_, _, err := g.Do(t.Context(), degraded, nil)
	wantError(t, err, idempotency.ErrInvalid)

	nested := func(ctx context.Context) error { return operate(ctx, g, succeed) }
	wantError(t, operate(t.Context(), g, nested), idempotency.ErrInvalid)
	db.wantEvents(t, "rollback") // of the outer call
}

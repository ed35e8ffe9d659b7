package txguard_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// A lockForm locks the key "a" in one of the library's ways, and calls fn under the lock.
type lockForm func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error

func withLease(fn func(context.Context) error) func(context.Context, *redlock.Lease) error {
	return func(ctx context.Context, _ *redlock.Lease) error { return fn(ctx) }
}

// doForms holds the calls that give their function a context.
var doForms = map[string]lockForm{
	"Do": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return l.Do(ctx, "a", withLease(fn))
	},
	"Do with a limit": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return l.WithMaxWait(time.Minute).Do(ctx, "a", withLease(fn))
	},
	"TryDo": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return l.TryDo(ctx, "a", withLease(fn))
	},
	"DoShared": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return l.DoShared(ctx, "a", withLease(fn))
	},
	"DoSlot": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return l.DoSlot(ctx, "a", 2, withLease(fn))
	},
	"DoAll": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return l.DoAll(ctx, []string{"a", "b"}, func(ctx context.Context, _ redlock.Leases) error { return fn(ctx) })
	},
	"Once": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return jobs.Once(ctx, l, "a", time.Hour, withLease(fn))
	},
	"Once with a limit": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return jobs.Once(ctx, l.WithMaxWait(time.Minute), "a", time.Hour, withLease(fn))
	},
	"Ensure": func(ctx context.Context, l *redlock.Locker, fn func(context.Context) error) error {
		return jobs.Ensure(ctx, l, "a", time.Hour, withLease(fn))
	},
}

func errorOf[T any](_ T, err error) error { return err }

// acquireForms holds the calls that return leases.
var acquireForms = map[string]func(context.Context, *redlock.Locker) error{
	"Acquire":       func(ctx context.Context, l *redlock.Locker) error { return errorOf(l.Acquire(ctx, "a")) },
	"TryAcquire":    func(ctx context.Context, l *redlock.Locker) error { return errorOf(l.TryAcquire(ctx, "a")) },
	"AcquireShared": func(ctx context.Context, l *redlock.Locker) error { return errorOf(l.AcquireShared(ctx, "a")) },
	"AcquireSlot":   func(ctx context.Context, l *redlock.Locker) error { return errorOf(l.AcquireSlot(ctx, "a", 2)) },
	"AcquireAll":    func(ctx context.Context, l *redlock.Locker) error { return errorOf(l.AcquireAll(ctx, []string{"a"})) },
	"TryAcquireAll": func(ctx context.Context, l *redlock.Locker) error {
		return errorOf(l.TryAcquireAll(ctx, []string{"a"}))
	},
	"TakeOver": func(ctx context.Context, l *redlock.Locker) error {
		lease, err := l.Acquire(context.Background(), "a")
		if err != nil {
			return err
		}
		token, err := lease.HandOver()
		if err != nil {
			return err
		}
		return errorOf(l.TakeOver(ctx, "a", token))
	},
	"StartElector": func(ctx context.Context, l *redlock.Locker) error {
		return errorOf(jobs.StartElector(ctx, l, "a", nil))
	},
}

// forEachKind runs test with each kind of Locker.
func forEachKind(t *testing.T, test func(*testing.T, redlock.Config)) {
	for name, cfg := range map[string]redlock.Config{"default": {}, "BestEffort": {BestEffort: true}, "Fenced": {Fenced: true}} {
		cfg.Fair = true // for readers
		t.Run(name, func(t *testing.T) { test(t, cfg) })
	}
}

// forEachDoForm runs test for each of doForms, with a new Locker of each kind.
func forEachDoForm(t *testing.T, test func(*testing.T, *holdFixture, lockForm)) {
	forEachKind(t, func(t *testing.T, cfg redlock.Config) {
		for name, form := range doForms {
			t.Run(name, func(t *testing.T) {
				testHold(t, func(t *testing.T, f *holdFixture) {
					f.locker = redlocktest.NewNodes(3).Locker(t, cfg)
					test(t, f, form)
				})
			})
		}
	})
}

func useTx(ctx context.Context) error {
	pgstore.TxPgx[*fakeTx](ctx).db.log("write")
	return nil
}

func wantAdvice(t *testing.T, err, want error, advice ...string) {
	t.Helper()
	wantError(t, err, want)
	for _, text := range advice {
		if err != nil && !strings.Contains(err.Error(), text) {
			t.Errorf("error %q does not name %s", err, text)
		}
	}
}

// wantRefusal checks that lock fails at once in an operation, which then cannot commit.
func (f *holdFixture) wantRefusal(t *testing.T, lock func(context.Context) error) {
	t.Helper()
	begun := time.Now()
	err := operate(t.Context(), f.guard, func(ctx context.Context) error {
		err := lock(ctx)
		wantAdvice(t, err, redlock.ErrInvalid, "pgstore.Hold", "context.WithoutCancel", "WithMaxWait")
		if redlock.Ran(err) {
			t.Errorf("Ran(%v) is true", err)
		}
		return nil
	})
	wantAdvice(t, err, idempotency.ErrInvalid, "pgstore.Hold")
	wantElapsed(t, begun, 0)
	f.db.wantEvents(t, "rollback")
}

func TestLockWithOperationsContextIsRefused(t *testing.T) {
	forEachDoForm(t, func(t *testing.T, f *holdFixture, form lockForm) {
		f.wantRefusal(t, func(ctx context.Context) error { return form(ctx, f.locker, useTx) })
		wantError(t, form(t.Context(), f.locker, succeed), nil) // the refusal has left no lock, claim or record
	})
	forEachKind(t, func(t *testing.T, cfg redlock.Config) {
		for name, acquire := range acquireForms {
			t.Run(name, func(t *testing.T) {
				testHold(t, func(t *testing.T, f *holdFixture) {
					locker := redlocktest.NewNodes(3).Locker(t, cfg)
					f.wantRefusal(t, func(ctx context.Context) error { return acquire(ctx, locker) })
				})
			})
		}
	})
}

func TestLockWithChildOfOperationsContextIsRefused(t *testing.T) {
	type key struct{}
	testHold(t, func(t *testing.T, f *holdFixture) {
		f.wantRefusal(t, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(struct{ context.Context }{ctx}, time.Second)
			defer cancel()
			return f.locker.Do(&struct{ context.Context }{context.WithValue(ctx, key{}, 1)}, "a", withLease(useTx))
		})
	})
}

// A job that is not due takes no lock, so the mistake would otherwise show only on some calls.
func TestJobThatIsNotDueIsRefused(t *testing.T) {
	for _, name := range []string{"Once", "Ensure"} {
		testHold(t, func(t *testing.T, f *holdFixture) {
			wantError(t, doForms[name](t.Context(), f.locker, succeed), nil)
			f.wantRefusal(t, func(ctx context.Context) error { return doForms[name](ctx, f.locker, useTx) })
		})
	}
}

// A frameworkContext has the values of a request, but is never canceled.
type frameworkContext struct{ context.Context }

func (frameworkContext) Done() <-chan struct{} { return nil }
func (frameworkContext) Err() error            { return nil }

// detachers holds the ways to get a lock inside an operation without Hold.
var detachers = map[string]func(context.Context) context.Context{
	"WithoutCancel": context.WithoutCancel,
	"framework":     func(ctx context.Context) context.Context { return frameworkContext{ctx} },
}

func TestTxUnderLockRollsBack(t *testing.T) {
	for name, detach := range detachers {
		t.Run(name, func(t *testing.T) {
			forEachDoForm(t, func(t *testing.T, f *holdFixture, form lockForm) {
				err := operate(t.Context(), f.guard, func(ctx context.Context) error { return form(detach(ctx), f.locker, useTx) })
				wantAdvice(t, err, idempotency.ErrInvalid, "pgstore.Hold")
				f.db.wantEvents(t, "write rollback")
			})
		})
	}
}

func TestLockThatProtectsNoDataCommits(t *testing.T) {
	for name, detach := range detachers {
		t.Run(name, func(t *testing.T) {
			forEachDoForm(t, func(t *testing.T, f *holdFixture, form lockForm) {
				wantError(t, operate(t.Context(), f.guard, func(ctx context.Context) error {
					detached, cancel := context.WithTimeout(detach(ctx), time.Second)
					defer cancel()
					err := form(detached, f.locker, func(locked context.Context) error {
						pgstore.AfterCommit(locked, f.db.logging("event"))
						return useTx(ctx) // as the cache recipe's build does
					})
					return errors.Join(err, useTx(ctx))
				}), nil)
				f.db.wantEvents(t, "write write commit event")
			})
		})
	}
}

func TestLockAfterCommitIsGranted(t *testing.T) {
	forEachDoForm(t, func(t *testing.T, f *holdFixture, form lockForm) {
		wantError(t, operate(t.Context(), f.guard, func(ctx context.Context) error {
			pgstore.AfterCommit(ctx, func(ctx context.Context) {
				wantError(t, form(ctx, f.locker, func(context.Context) error { f.db.log("locked"); return nil }), nil)
			})
			return nil
		}), nil)
		f.db.wantEvents(t, "commit locked")
	})
}

func TestLockInsideGuardWithStoreIsGranted(t *testing.T) {
	forEachDoForm(t, func(t *testing.T, f *holdFixture, form lockForm) {
		guard, err := idempotency.New(memstore.New(nil), idempotency.Config{})
		wantError(t, err, nil)
		wantError(t, operate(t.Context(), guard, func(ctx context.Context) error { return form(ctx, f.locker, succeed) }), nil)
	})
}

func TestGuardInsideLockCommits(t *testing.T) {
	forEachDoForm(t, func(t *testing.T, f *holdFixture, form lockForm) {
		var earlier context.Context // as in a goroutine that an earlier request has started
		wantError(t, operate(t.Context(), f.guard, func(ctx context.Context) error {
			earlier = context.WithoutCancel(ctx)
			return nil
		}), nil)
		wantError(t, form(earlier, f.locker, func(ctx context.Context) error { return operate(ctx, f.guard, useTx) }), nil)
		f.db.wantEvents(t, "commit write commit")
	})
}

func TestNestedGuardIsRefusedUnderLock(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		err := operate(t.Context(), f.guard, func(ctx context.Context) error {
			return f.locker.Do(context.WithoutCancel(ctx), "a", withLease(func(ctx context.Context) error { return operate(ctx, f.guard, useTx) }))
		})
		wantAdvice(t, err, idempotency.ErrInvalid, "nested Do")
	})
}

func TestBackgroundGoroutineGetsKeyOfHoldAfterCommit(t *testing.T) {
	testHold(t, func(t *testing.T, f *holdFixture) {
		done := make(chan error)
		wantError(t, f.operate(t, func(ctx context.Context) error {
			go func() {
				done <- f.locker.Do(context.WithoutCancel(ctx), "a", withLease(func(context.Context) error {
					f.db.log("locked")
					return nil
				}))
			}()
			time.Sleep(time.Second)
			return useTx(ctx)
		}), nil)
		wantError(t, <-done, nil)
		f.db.wantEvents(t, "write commit locked")
	})
}

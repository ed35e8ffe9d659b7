package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

func TestAttemptErrorMessage(t *testing.T) {
	held := func(digest, name string) Vote {
		return Vote{Vote: quorum.Denied, Holder: digest, HolderName: name}
	}
	failed := func(err error) Vote { return Vote{Vote: quorum.Unknown, Err: err} }
	var (
		granted   = Vote{Vote: quorum.Granted}
		denied    = Vote{Vote: quorum.Denied}
		foreign   = Vote{Vote: quorum.Denied, Holder: "f", Foreign: true}
		wrongType = Vote{Vote: quorum.Denied, Err: errors.New("WRONGTYPE")}
		orders    = held("a", "orders")
		refused   = failed(errors.New("connection refused"))
		unneeded  = failed(round.ErrNotAwaited)
	)
	for _, test := range []struct {
		op    string
		cause error
		votes []Vote
		want  string
	}{
		{"acquire", ErrHeld, []Vote{orders, orders, refused}, "held by orders"},
		{"acquire", ErrHeld, []Vote{denied, denied, unneeded}, "held by another client"},
		{"acquire", ErrHeld, []Vote{orders, held("b", ""), granted}, "held by another client"},
		{"acquire", ErrHeld, []Vote{orders, held("b", "billing"), granted}, "held by another client"},
		{"acquire", ErrHeld, []Vote{orders, orders, unneeded}, "held by orders"},
		{"acquire", ErrHeld, []Vote{foreign, foreign, wrongType}, "held by another client; n1: " + errForeign.Error() + "; n3: WRONGTYPE"},
		{"acquire", errReentrant, nil, "already held by the caller (locks are not re-entrant)"},
		{"acquire", ErrNoQuorum, []Vote{granted, refused, failed(round.ErrSilent)}, "no quorum (1 of 3 nodes): n2: connection refused; n3: timeout"},
		{"acquire", ErrNoQuorum, []Vote{refused, failed(round.ErrNotAsked), unneeded}, "no quorum (0 of 3 nodes): n1: connection refused"},
		{"acquire", context.Canceled, []Vote{granted, denied, failed(round.ErrSilent)}, "context canceled (1 of 3 nodes succeeded): n2: denied; n3: no reply yet"},
		{"acquire", ErrTooSlow, []Vote{granted, granted, unneeded}, "too slow: TTL ran out before a quorum was reached (2 of 3 nodes succeeded)"},
		{"extend", ErrLost, []Vote{denied, orders, unneeded}, "lease lost (0 of 3 nodes succeeded): n1: key not found; n2: held by orders (a)"},
	} {
		for i := range test.votes {
			test.votes[i].Node = []string{"n1", "n2", "n3"}[i]
		}
		// The key checks that only leading prefixes are removed.
		err := joinErrors(&AttemptError{Op: test.op, Key: "redlock: k", Votes: test.votes, causes: []error{test.cause}})
		if got, want := err.Error(), "redlock: "+test.op+` "redlock: k": `+test.want; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestErrorsHavePrefixOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		check := func(err error, wants ...error) {
			t.Helper()
			if slices.ContainsFunc(wants, func(want error) bool { return !errors.Is(err, want) }) {
				t.Fatalf("got %v, want it to wrap %v", err, wants)
			}
			if text := err.Error(); strings.LastIndex(text, "redlock: ") != 0 || strings.Contains(text, "\n") {
				t.Errorf("got %q, want one line with one leading package prefix", text)
			}
		}
		errOf := func(_ any, err error) error { return err }
		for _, err := range []error{ErrHeld, ErrNoQuorum, ErrTooSlow, ErrLost, ErrReleased, ErrClosed, ErrInvalid, errMayRepeat} {
			check(err, err)
		}
		check(errExpiredInClose, ErrLost, ErrClosed)

		ctx := t.Context()
		mem, nodes := memNodes(3)
		l, other := newLocker(t, nodes, Config{Name: "orders-7f9c4"}), newLocker(t, nodes, Config{})
		check(errOf(New(nil, Config{TTL: -1, MaxHold: -1})), ErrInvalid)
		check(errOf(Dial([]string{"redis://"}, Config{})), ErrInvalid)
		check(errOf(l.TakeOver(ctx, "k", "malformed")), ErrInvalid)
		check((*Lease)(nil).Release(ctx), ErrInvalid)

		lease := acquire(t, l, "stock:42")
		check(errOf(l.TryAcquire(ctx, "stock:42")), ErrHeld)
		check(errOf(l.TryAcquire(lease.Context(), "stock:42")), ErrHeld)
		check(errOf(other.TryAcquire(ctx, "stock:42")), ErrHeld)
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		check(errOf(other.Acquire(brief, "stock:42")), ErrHeld, context.DeadlineExceeded)
		if _, err := lease.HandOver(); err != nil {
			t.Fatal(err)
		}
		check(context.Cause(lease.Context()), ErrReleased)
		check(lease.Release(ctx), ErrReleased)
		check(errOf(l.Inspect(lease.Context(), "k")), context.Canceled)
		check(errOf(l.Audit(lease.Context())), context.Canceled)

		for _, own := range []error{errors.New("out of stock"), ErrHeld} {
			check(l.Do(ctx, "k", func(context.Context, *Lease) error { synctest.Wait(); deleteAllKeys(mem); return own }), ErrLost, own)
		}
		check(l.DoAll(ctx, []string{"a", "b"}, func(ctx context.Context, _ Leases) error {
			takeDown(mem, errors.New("connection refused"))
			<-ctx.Done()
			check(context.Cause(ctx), ErrLost)
			return nil
		}), ErrLost)
		check(errOf(l.TryAcquire(ctx, "k")), ErrNoQuorum)

		check(l.Close(brief), context.DeadlineExceeded)
		check(errOf(l.Audit(ctx)), ErrClosed)
		check(errOf(l.Acquire(ctx, "k")), ErrClosed)
	})
}

func TestErrorAfterFailedRenewalListsNodesOnce(t *testing.T) {
	for name, result := range map[string]func(ctx context.Context) error{
		"nil":           noWork,
		"context error": context.Context.Err,
		"context cause": func(ctx context.Context) error { return fmt.Errorf("export: %w", context.Cause(ctx)) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				err := newLocker(t, nodes, Config{TTL: time.Second}).Do(t.Context(), "k", func(ctx context.Context, _ *Lease) error {
					makeUnreachable(mem[0])
					makeUnreachable(mem[1])
					<-ctx.Done()
					return result(ctx)
				})
				if failure, ok := errors.AsType[*AttemptError](err); !ok || !errors.Is(err, ErrLost) || len(failure.Votes) != 3 {
					t.Fatalf("got %v, want ErrLost with the votes of the release", err)
				}
				for _, want := range []string{"failed renewal", "of 3 nodes", "n1: ", "n2: "} {
					if n := strings.Count(err.Error(), want); n != 1 {
						t.Errorf("%q occurs %d times in: %v", want, n, err)
					}
				}
			})
		})
	}
}

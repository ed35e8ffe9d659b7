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

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

// A node's dial timeout must not match the context errors, which callers take
// to refer to their own context.
func TestNodeTimeoutDoesNotMatchContextErrors(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		for _, n := range mem[:2] {
			n.Set(func(b *nodetest.Behaviour) { b.Silent = true }) // every dial times out
		}
		l := newLocker(t, nodes, Config{})
		_, err := l.TryAcquire(context.Background(), "k")
		if !errors.Is(err, ErrNoQuorum) {
			t.Fatalf("got %v, want ErrNoQuorum", err)
		}
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want no match with a context error", err)
		}
	})
}

// Cancellation immediately ends a wait, whether in the local queue or in a
// backoff, and leaves the holder's key in place.
func TestErrorWrapsContextErrorAndCause(t *testing.T) {
	for name, test := range map[string]struct {
		local bool
		after time.Duration
	}{
		"held by this Locker":    {true, time.Second},
		"held by another client": {false, 100 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{Backoff: func(int) time.Duration { return 5 * time.Second }})
				holder := Token("somebody-else")
				if test.local {
					holder = acquire(t, l, "k").Token()
				} else {
					putForeignLock(mem)
				}
				shutdown := errors.New("shutting down")
				ctx, cancel := context.WithCancelCause(t.Context())
				time.AfterFunc(test.after, func() { cancel(shutdown) })
				began := time.Now()
				_, err := l.Acquire(ctx, "k")
				if took := time.Since(began); took != test.after {
					t.Errorf("took %v, want cancellation to end the wait after %v", took, test.after)
				}
				if !errors.Is(err, shutdown) || !errors.Is(err, context.Canceled) || !errors.Is(err, ErrHeld) {
					t.Errorf("Acquire: got %v, want the cause, context.Canceled and ErrHeld", err)
				}
				if _, err := l.TryAcquire(ctx, "other"); !errors.Is(err, shutdown) || !errors.Is(err, context.Canceled) {
					t.Errorf("TryAcquire: got %v, want the cause and context.Canceled", err)
				}
				if heldOn(mem, "k", holder) != 3 {
					t.Errorf("nodes hold %s", holders(mem, "k"))
				}
			})
		})
	}
}

func TestTryAcquireUnderLostLeaseReturnsCanceled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second})
		outer := acquire(t, l, "outer")
		ctx := outer.Context()
		<-ctx.Done()
		_, err := l.TryAcquire(ctx, "inner")
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", err)
		}
	})
}

// In an errgroup, the first failure becomes the shared context's cause. The
// other callers' errors must match context.Canceled, but not that failure.
func TestErrorDoesNotWrapOtherCallersFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		acquire(t, l, "held")
		for _, cause := range []error{ErrHeld, ErrNoQuorum, ErrTooSlow, ErrInvalid} {
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(time.Second, func() { cancel(&AttemptError{Op: "acquire", Key: "another", causes: []error{cause}}) })
			_, waiting := l.Acquire(ctx, "held")
			_, late := l.TryAcquire(ctx, "free")
			for _, err := range []error{waiting, late} {
				if own := errors.Is(err, ErrHeld) && err == waiting; !errors.Is(err, context.Canceled) || errors.Is(err, cause) != (own && cause == ErrHeld) {
					t.Errorf("context canceled with cause %v: got %v, want context.Canceled without that cause", cause, err)
				}
			}
		}
	})
}

// Redis echoes the arguments of an unknown or renamed command in its error
// reply, and they may include the token.
func TestUnknownCommandErrorOmitsToken(t *testing.T) {
	server := redisproc.StartForTest(t, redisproc.Options{Args: []string{"--rename-command", "EVALSHA", ""}})
	nodes := []Node{Redis(&redis.Options{Addr: server.Addr(), DialTimeout: hangTimeout})}
	MarkUnused(t, nodes, realServerConfig())
	l, err := New(nodes, realServerConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		l.Close(ctx)
	})
	lease, err := l.TryAcquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	err = lease.Release(t.Context())
	if err == nil {
		t.Fatal("setup: Release succeeded although EVALSHA is disabled")
	}
	if strings.Contains(err.Error(), string(lease.Token())) {
		t.Errorf("error contains the token: %v", err)
	}
}

func TestErrorGroupsQuarantinedNodes(t *testing.T) {
	quarantined := func(node string, left, ago time.Duration) Vote {
		why := &QuarantineError{For: left, Why: fmt.Sprintf("restarted %v ago", ago), MaxTTL: 10 * time.Second}
		return Vote{Node: node, Vote: quorum.Unknown, Quarantined: left, Err: why}
	}
	q1, q2, q3 := quarantined("n1", 8500*time.Millisecond, 4*time.Second), quarantined("n2", 9*time.Second, 3*time.Second), quarantined("n3", time.Second, 11*time.Second)
	for _, c := range []struct {
		votes []Vote
		want  string
	}{
		{[]Vote{q1}, "0 of 1 nodes): n1: quarantined for 9s more: restarted 4s ago, MaxTTL 10s"},
		{[]Vote{q1, q2, q3}, "0 of 3 nodes): all nodes quarantined for 9s more: restarted 3s ago, MaxTTL 10s"},
		{
			[]Vote{{Node: "n1", Vote: quorum.Granted}, q2, {Node: "n3", Vote: quorum.Denied, Holder: "abcd"}},
			"1 of 3 nodes): n2: quarantined for 9s more: restarted 3s ago, MaxTTL 10s; n3: held by abcd",
		},
		{
			[]Vote{{Node: "n0", Vote: quorum.Unsent, Err: errors.New("not connected: refused")}, q1, q3, {Node: "n4", Vote: quorum.Granted}, q2},
			"1 of 5 nodes): n1, n3, n2: quarantined for 9s more: restarted 3s ago, MaxTTL 10s; n0: not connected: refused",
		},
	} {
		err := &AttemptError{Op: "acquire", Key: "k", Votes: c.votes, causes: []error{ErrNoQuorum}}
		if got, want := err.Error(), `redlock: acquire "k": no quorum (`+c.want; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestLossReasonReachesErrorTraceAndContext(t *testing.T) {
	for name, test := range map[string]struct {
		cfg  Config
		then func(mem []*nodetest.Node, clk *clock.Skewed)
		want string
	}{
		"max hold": {Config{MaxHold: 3 * time.Second}, func([]*nodetest.Node, *clock.Skewed) {}, "Config.MaxHold (3s)"},
		"outage":   {Config{MaxHold: time.Minute}, func(mem []*nodetest.Node, _ *clock.Skewed) { takeDown(mem, errors.New("no route to host")) }, "no route to host"},
		"suspend":  {Config{MaxHold: 3 * time.Second}, func(_ []*nodetest.Node, clk *clock.Skewed) { clk.Suspend(time.Minute) }, "the machine was suspended"},
		"flush":    {Config{}, func(mem []*nodetest.Node, _ *clock.Skewed) { deleteAllKeys(mem) }, "a majority of nodes no longer holds the lock"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := memNodes(3)
				clk := NewClock(1)
				var traced, cause error
				cfg := test.cfg
				cfg.TTL, cfg.Clock, cfg.Trace = time.Second, clk, &Trace{Lost: func(e LostEvent) { traced = e.Err }}
				l := newLocker(t, nodes, cfg)
				err := l.Do(t.Context(), "k", func(ctx context.Context, lease *Lease) error {
					test.then(mem, clk)
					<-ctx.Done()
					cause = context.Cause(ctx)
					if context.Cause(lease.Context()).Error() != cause.Error() {
						t.Errorf("function's context has cause %v, but Lease.Context has %v", cause, context.Cause(lease.Context()))
					}
					return nil
				})
				synctest.Wait() // for the hook
				for where, err := range map[string]error{"Do": err, "Trace.Lost": traced, "cause": cause} {
					if !errors.Is(err, ErrLost) || !strings.Contains(fmt.Sprint(err), test.want) || errors.Is(err, ErrNoQuorum) {
						t.Errorf("%s: %v, want %q", where, err, test.want)
					}
				}
			})
		})
	}
}

// Listing a healthy node whose reply was not needed would make it look slow.
func TestErrorOmitsNodeWhoseReplyWasNotNeeded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{})
		acquire(t, l, "other")
		takeDown(mem[:2], errors.New("connection refused"))
		synctest.Wait()
		mem[2].Set(func(b *nodetest.Behaviour) { b.Lag = time.Millisecond })
		_, err := l.TryAcquire(t.Context(), "k")
		if text := fmt.Sprint(err); !errors.Is(err, ErrNoQuorum) || !strings.Contains(text, "n2: ") || strings.Contains(text, "n3") {
			t.Fatalf("got %v, want ErrNoQuorum that lists n2 and omits n3", err)
		}
		if got, want := err.(*AttemptError).Votes[2].String(), "n3 unknown: reply not needed"; got != want {
			t.Errorf("got vote %q, want %q", got, want)
		}
	})
}

func delayReplies(mem []*nodetest.Node, d time.Duration) {
	for _, n := range mem {
		n.Set(func(b *nodetest.Behaviour) { b.Lag = d })
	}
}

// An operation that queried the nodes reports their votes, even if it failed
// after a quorum had granted it.
func TestAttemptErrorIncludesAllVotes(t *testing.T) {
	check := func(t *testing.T, err, want error) {
		t.Helper()
		var failure *AttemptError
		if !errors.Is(err, want) || !errors.As(err, &failure) {
			t.Fatalf("got %v, want %v", err, want)
		}
		if len(failure.Votes) != 3 || failure.Attempts == 0 {
			t.Errorf("got %d votes and %d attempts, want 3 and at least 1: %v", len(failure.Votes), failure.Attempts, err)
		}
	}
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(3)
		c := NewClock(1)
		l := newLocker(t, nodes, Config{Clock: c})
		synctest.Wait()
		slow := func(lag time.Duration) {
			for _, n := range mem {
				n.Set(func(b *nodetest.Behaviour) { b.Lag = lag })
			}
		}
		slow(20 * time.Millisecond)
		time.AfterFunc(10*time.Millisecond, func() { c.Suspend(time.Minute) })
		_, err := l.TryAcquire(t.Context(), "k")
		check(t, err, ErrTooSlow)

		slow(0)
		lease := acquire(t, l, "lost")
		c.Suspend(time.Minute)
		check(t, lease.Release(t.Context()), ErrLost)
	})
}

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
		for _, err := range []error{ErrHeld, ErrNoQuorum, ErrTooSlow, ErrLost, ErrReleased, ErrClosed, ErrInvalid, errResendMayRun} {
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

// The error reports why each node failed, without revealing lock tokens.
func TestErrorNamesEachNodeAndItsCause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		takeDown(mem[4:], errors.New("connection refused"))
		if _, err := l.TryAcquire(t.Context(), "notice"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		mem[1].Set(func(b *nodetest.Behaviour) { b.Fail = errors.New("NOAUTH Authentication required.") })
		mem[2].Stop()
		mem[3].Put("k", "somebody-else", time.Hour)
		_, err := l.TryAcquire(t.Context(), "k")
		for _, want := range []string{"n2: NOAUTH", "n4: held by " + Token("somebody-else").Digest(), "n5: not connected: connection refused", "no quorum (1 of 5 nodes)"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%q is missing from error: %v", want, err)
			}
		}
		for _, want := range []string{"n2 unknown: NOAUTH", "n4 denied: held by ", "n5 unsent: not connected"} {
			if votes := fmt.Sprint(err.(*AttemptError).Votes); !strings.Contains(votes, want) {
				t.Errorf("%q is missing from votes: %s", want, votes)
			}
		}
		if strings.Contains(err.Error(), "n3") || err.(*AttemptError).Votes[2].Err != round.ErrNotAwaited {
			t.Errorf("got %v, want the unneeded node n3 only in Votes", err)
		}
		if strings.Contains(err.Error(), "somebody-else") {
			t.Errorf("error contains a lock token: %v", err)
		}
	})
}

// A server that rejects a connection sends an error and closes the socket. The
// client must report the server's error instead of the socket error, whichever
// side writes first.
func TestRejectedConnectionReportsServerError(t *testing.T) {
	for text, remedy := range map[string]string{
		"ERR max number of clients reached": "CONFIG SET maxclients, or close unused connections (see CLIENT LIST); each Locker keeps its connections until Close",
		"DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user.": "protected-mode no",
	} {
		for _, late := range []time.Duration{0, time.Millisecond} {
			for _, password := range []string{"", secret} {
				t.Run(fmt.Sprintf("%.10s, late %v, password %v", text, late, password != ""), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) {
						s := newRespServer(t, respfake.Options{})
						s.TurnAway(text)
						s.Late(late)
						o := respOptions(s, 0)
						o.Password = password
						l := newLocker(t, []Node{Redis(o)}, Config{AllowUnidentified: true})
						if _, err := l.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), text) {
							t.Errorf("got %v, want an error containing %q", err, text)
						}
						r := mustAudit(t, l)
						wantFindings(t, r, r.Nodes[0].Node, "problem: rejects this client: "+text, remedy)
					})
				})
			}
		}
	}
}

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// atEveryMessage calls try for the first, second, … message from the client, and then likewise
// from the server, until a request has no more. Try calls arm just before its request. At the
// chosen message, the proxy then calls strike and closes the connection.
//
// Try reports whether the request committed although it failed. That must occur at some messages,
// but not at all.
func atEveryMessage(t *testing.T, p *proxy, try func(key string, arm func(strike func())) (committed bool)) {
	outcomes := map[bool]int{}
	for side, fromClient := range map[string]bool{"client": true, "server": false} {
		for n := int32(1); !t.Failed(); n++ {
			var seen atomic.Int32
			committed := try(fmt.Sprint(side, n), func(strike func()) {
				p.intercept(func(m message) bool {
					if m.fromClient != fromClient || seen.Add(1) != n {
						return true
					}
					strike()
					return false
				})
			})
			if seen.Load() < n {
				break
			}
			outcomes[committed]++
		}
	}
	t.Logf("%d faults before the commit, %d after it", outcomes[false], outcomes[true])
	if outcomes[false] == 0 || outcomes[true] == 0 {
		t.Error("want faults both before and after the commit")
	}
}

// wantOneOrder retries a request twice. Every success must name the key's only order.
func (s *shop) wantOneOrder(t *testing.T, key string, status int, body string, retry func() (int, string)) {
	t.Helper()
	for try := range 3 {
		if try > 0 {
			status, body = retry()
		} else if status != http.StatusCreated {
			continue
		}
		if ids := s.orders(t, key); status != http.StatusCreated || !slices.Equal(ids, []string{body}) {
			t.Errorf("%s, try %d: got %d %s with the orders %v", key, try, status, body, ids)
		}
	}
}

func TestTxGuardSurvivesConnectionLossAtEveryMessage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		survivor := protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, s.createOrder)
		p := newProxy(t, s.dsn)
		s.dsn = p.dsn
		g := s.guard(t, 1, pgstore.TxConfig{})
		h := protect(t, g, httpguard.IdempotentConfig{}, s.createOrder)
		atEveryMessage(t, p, func(key string, arm func(func())) bool {
			must(t, s.warmUp(t.Context(), g))
			arm(func() {})
			w := post(h, key)
			p.intercept(nil)
			s.awaitNoTransaction(t)
			committed := w.Code != http.StatusCreated && len(s.orders(t, key)) > 0
			if committed {
				wantResponse(t, w, 503, "may have been processed")
			}
			s.wantOneOrder(t, key, w.Code, w.Body.String(), func() (int, string) {
				w := post(survivor, key)
				return w.Code, w.Body.String()
			})
			return committed
		})
	})
}

func TestTxGuardSurvivesKillAtEveryStep(t *testing.T) {
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		survivor := s.startInstance(t, transactional, s.dsn)
		p := newProxy(t, s.dsn)
		try := func(key string, f fault, arm func(func())) (committed bool) {
			victim := s.startInstance(t, transactional, p.dsn)
			defer victim.Kill()
			arm(func() { victim.Kill() })
			status, body := victim.post(key, f)
			p.intercept(nil)
			s.awaitNoTransaction(t)
			committed = status == 0 && len(s.orders(t, key)) > 0
			s.wantOneOrder(t, key, status, body, func() (int, string) { return survivor.post(key, noFault) })
			return committed
		}
		if try("before", killBeforeCommit, func(func()) {}) || !try("after", killAfterCommit, func(func()) {}) {
			t.Error("a process was not killed on the intended side of the commit")
		}
		if !testing.Short() {
			atEveryMessage(t, p, func(key string, arm func(func())) bool { return try(key, noFault, arm) })
		}
	})
}

func isReplyTo(m message, command string) bool {
	return !m.fromClient && m.kind == 'C' && strings.HasPrefix(m.body, command)
}

func wantUnknownCommit(t *testing.T, info idempotency.Info, err error) {
	t.Helper()
	wantErr(t, "Do", err, idempotency.ErrUnknown)
	if !info.Ran || info.Stored || errors.Is(err, idempotency.ErrStoreUnavailable) {
		t.Errorf("got %+v and %v, want an execution that is not known to be stored", info, err)
	}
}

func TestTxGuardReportsLostCommitReplyAsUnknown(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		p := newProxy(t, s.dsn)
		s.dsn = p.dsn
		g := s.guard(t, 1, pgstore.TxConfig{})
		p.intercept(func(m message) bool { return !isReplyTo(m, "COMMIT") })
		info, err := s.do(t, g, "k")
		wantUnknownCommit(t, info, err)
		s.mustDo(t, g, "k")
		s.wantOrders(t, "k", 1)

		h := protect(t, g, httpguard.IdempotentConfig{}, s.createOrder)
		wantResponse(t, post(h, ""), 503, "may have been processed")
		p.intercept(func(message) bool { return false })
		wantResponse(t, post(h, ""), 503, "was not processed")
		s.wantOrders(t, "", 1)
	})
}

// stallAt delays the replies to a command until resume is called.
func stallAt(t *testing.T, p *proxy, command string) (stalled <-chan struct{}, resume func()) {
	reached, reach := context.WithCancel(t.Context())
	t.Cleanup(reach)
	resumed, resume := context.WithCancel(t.Context())
	p.intercept(func(m message) bool {
		if isReplyTo(m, command) {
			reach()
			<-resumed.Done()
		}
		return true
	})
	return reached.Done(), resume
}

// lib/pq keeps waiting for a reply after its context is done.
func TestTxGuardEndsWhileServerHangs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		survivor := s.guard(t, 1, pgstore.TxConfig{})
		p := newProxy(t, s.dsn)
		s.dsn = p.dsn
		g := s.guard(t, 1, pgstore.TxConfig{StoreTimeout: 2 * time.Second})
		for _, command := range []string{"BEGIN", "SAVEPOINT", "COMMIT"} {
			for ctx := patience(t); s.warmUp(ctx, g) != nil; { // connecting can take long on a busy machine
				must(t, ctx.Err())
			}
			_, resume := stallAt(t, p, command)
			info, err := s.do(t, g, command)
			if command == "COMMIT" {
				wantUnknownCommit(t, info, err)
			} else {
				wantErr(t, command, err, idempotency.ErrStoreUnavailable)
			}
			resume()
			must(t, g.Wait(patience(t)))
			s.awaitNoTransaction(t)
			s.mustDo(t, survivor, command)
			s.wantOrders(t, command, 1)
		}
	})
}

func TestTxGuardRunsNothingIfCanceledDuringClaim(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		p := newProxy(t, s.dsn)
		s.dsn = p.dsn
		g := s.guard(t, 1, pgstore.TxConfig{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		p.intercept(func(m message) bool {
			if isReplyTo(m, "SAVEPOINT") {
				cancel()
			}
			return true
		})
		_, info, err := g.Do(ctx, requestFor("k"), s.place)
		if info.Ran || !errors.Is(err, context.Canceled) {
			t.Errorf("got %+v and %v, want no execution and context.Canceled", info, err)
		}
		s.awaitNoTransaction(t)
		s.mustDo(t, g, "k")
	})
}

// The first guard hears nothing after its claim, and its connection stays open.
func TestServerFreesKeyOfVanishedHost(t *testing.T) {
	s := newShop(t, directDrivers[0])
	survivor := s.guard(t, 1, pgstore.TxConfig{})
	p := newProxy(t, s.dsn)
	s.dsn = p.dsn
	g := s.guard(t, 1, pgstore.TxConfig{ExecTimeout: 200 * time.Millisecond, StoreTimeout: time.Hour})
	stalled, resume := stallAt(t, p, "INSERT")
	done := make(chan error, 1)
	go func() {
		_, err := s.do(t, g, "k")
		done <- err
	}()
	select {
	case <-stalled:
	case err := <-done:
		t.Fatalf("Do returned %v before its claim", err)
	}
	s.awaitNoTransaction(t)
	s.mustDo(t, survivor, "k")
	resume()
	wantErr(t, "the first Do", <-done, idempotency.ErrStoreUnavailable)
	s.wantOrders(t, "k", 1)
}

// A duplicate commits after a request has read the expired record, and before it replaces it.
func TestTxGuardKeepsRecordThatReplacedExpiredOne(t *testing.T) {
	s := newShop(t, directDrivers[0])
	quick := s.guard(t, 1, pgstore.TxConfig{})
	s.mustDo(t, quick, "k")
	s.expire(t, quick, "k")
	p := newProxy(t, s.dsn)
	s.dsn = p.dsn
	slow := s.guard(t, 1, pgstore.TxConfig{})
	p.intercept(func(m message) bool {
		if !m.fromClient && m.kind == 'D' && strings.Contains(m.body, string(printOfX)) {
			_, err := s.do(t, quick, "k")
			wantErr(t, "the duplicate", err, nil)
		}
		return true
	})
	if info := s.mustDo(t, slow, "k"); !info.Replayed {
		t.Errorf("got %+v, want a replay", info)
	}
	s.wantOrders(t, "k", 2) // one for each retention period
}

// Another guard deletes the expired record after it has blocked a claim, and before it is read.
func TestTxGuardClaimsKeyWhoseExpiredRecordWasJustDeleted(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		first := s.guard(t, 1, pgstore.TxConfig{})
		s.mustDo(t, first, "k")
		s.expire(t, first, "k")
		p := newProxy(t, s.dsn)
		s.dsn = p.dsn
		g := s.guard(t, 1, pgstore.TxConfig{})
		var deleted atomic.Bool
		p.intercept(func(m message) bool {
			if isReplyTo(m, "INSERT 0 0") {
				_, err := s.db.ExecContext(t.Context(), "DELETE FROM idempotency_record")
				deleted.Store(err == nil)
			}
			return true
		})
		s.mustDo(t, g, "k")
		if !deleted.Load() {
			t.Error("the record was not deleted during the claim")
		}
		s.wantOrders(t, "k", 2) // one for each retention period
	})
}

package postgres

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

const responseLimit = 1000

// handlerSteps holds what a test's handler can do besides writing a status or executing SQL.
var handlerSteps = map[string]func(context.Context, http.ResponseWriter){
	"return":    func(context.Context, http.ResponseWriter) {},
	"panic":     func(context.Context, http.ResponseWriter) { panic("panicked") },
	"write":     func(_ context.Context, w http.ResponseWriter) { w.Write(make([]byte, responseLimit-1)) },
	"flush":     func(_ context.Context, w http.ResponseWriter) { w.(http.Flusher).Flush() },
	"declare":   func(_ context.Context, w http.ResponseWriter) { w.Header().Set("Content-Length", "9") },
	"five":      func(_ context.Context, w http.ResponseWriter) { w.Write([]byte("12345")) },
	"four":      func(_ context.Context, w http.ResponseWriter) { w.Write([]byte("6789")) },
	"Final":     func(ctx context.Context, _ http.ResponseWriter) { httpguard.RunOf(ctx).Means(httpguard.Final) },
	"NoEffect":  func(ctx context.Context, _ http.ResponseWriter) { httpguard.RunOf(ctx).Means(httpguard.NoEffect) },
	"Ambiguous": func(ctx context.Context, _ http.ResponseWriter) { httpguard.RunOf(ctx).Means(httpguard.Ambiguous) },
	"tx.Commit": func(ctx context.Context, _ http.ResponseWriter) {
		if tx := pgstore.Tx(ctx); tx != nil {
			tx.Commit()
			return
		}
		pgstore.TxPgx[pgx.Tx](ctx).Commit(ctx)
	},
	"tx.Rollback": func(ctx context.Context, _ http.ResponseWriter) {
		if tx := pgstore.Tx(ctx); tx != nil {
			tx.Rollback()
			return
		}
		pgstore.TxPgx[pgx.Tx](ctx).Rollback(ctx)
	},
}

// scripted returns a handler that inserts an order and follows a comma-separated script.
func (s *shop) scripted(t *testing.T, orderKey, script string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, err := s.insert(r.Context(), orderKey)
		must(t, err)
		w.Header().Set("Location", "/orders/new")
		for step := range strings.SplitSeq(script, ", ") {
			if status, err := strconv.Atoi(step); err == nil {
				w.WriteHeader(status)
			} else if do := handlerSteps[step]; do != nil {
				do(r.Context(), w)
			} else if err := txExec(r.Context(), step); step != "SELECT 1/0" {
				must(t, err)
			}
		}
	}
}

func recovering(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if p := recover(); p != nil {
				http.Error(w, p.(string), http.StatusInternalServerError)
			}
		}()
		next.ServeHTTP(w, r)
	})
}

// The pool has one connection, so a case that leaks it fails the next one.
func TestTxGuardResponseMatchesWhatCommitted(t *testing.T) {
	const ended, rollback = "called Commit or Rollback", "asked for a rollback"
	type retry int
	const (
		runs retry = iota
		replays
		refused
	)
	cases := []struct {
		script string
		decide httpguard.Effect
		status int
		text   string // in the response, if it is not the handler's
		orders int
		retry  retry
	}{
		{"201", 0, 201, "", 1, replays},
		{"303", 0, 303, "", 1, replays},
		{"400", 0, 400, "", 0, replays},
		{"SELECT 1/0, 409", 0, 409, "", 0, replays},
		{"429", 0, 429, "", 0, runs},
		{"408", 0, 408, "", 0, runs},
		{"500", 0, 500, "", 0, runs},
		{"SELECT 1/0, 502", 0, 502, "", 0, runs},
		{"201, panic", 0, 500, "panicked", 0, runs},
		{"Final, 201, panic", 0, 500, "panicked", 0, runs},
		{"201, 504", 0, 201, "", 1, replays}, // as from chi's Timeout
		{"Final, 201, 500", 0, 201, "", 1, replays},
		{"declare, 201, five, four", 0, 201, "", 1, replays},
		{"declare, 204", 0, 204, "", 1, replays},
		{"declare, 304", 0, 304, "", 1, replays},
		{"Final, 402", 0, 402, "", 1, replays},
		{"Final, 500", 0, 500, "", 1, replays},
		{"NoEffect, 409", 0, 409, "", 0, runs},
		{"500", httpguard.Final, 500, "", 0, replays},
		{"SAVEPOINT own, SELECT 1/0, ROLLBACK TO own, 201", 0, 201, "", 1, replays},
		{"SET LOCAL ROLE pg_monitor, SET LOCAL ROLE NONE, 201", 0, 201, "", 1, replays},
		{"SET LOCAL ROLE pg_monitor, 409", 0, 409, "", 0, replays},

		{"NoEffect, 201", 0, 500, rollback, 0, runs},
		{"Ambiguous, 302", 0, 500, rollback, 0, runs},
		{"201", httpguard.NoEffect, 500, rollback, 0, runs},
		{"201, 500", 0, 500, "status 500 after status 201", 0, runs},
		{"write, 500", 0, 500, "status 500 after status 200", 0, runs},
		{"declare, 201, five", 0, 500, "Content-Length", 0, runs},
		{"declare, 201, five, five", 0, 500, "Content-Length", 0, runs},
		{"declare, 409", 0, 500, "Content-Length", 0, runs},
		{"Final, declare, 201", 0, 500, "Content-Length", 0, runs},
		{"return", 0, 500, "no response", 0, runs},
		{"Final", 0, 500, "no response", 0, runs},
		{"SELECT 1/0, 201", 0, 500, "failed statement", 0, runs},
		{"SELECT 1/0, Final, 402", 0, 500, "failed statement", 0, runs},
		{"tx.Commit, 201", 0, 500, ended, 1, refused},
		{"tx.Commit, 409", 0, 500, ended, 1, refused},
		{"tx.Commit, 503", 0, 500, ended, 1, refused},
		{"201, tx.Rollback", 0, 500, ended, 0, runs},
		{"COMMIT, 201", 0, 500, ended, 1, refused},
		{"COMMIT, 409", 0, 500, ended, 1, refused},
		{"COMMIT, 503", 0, 500, ended, 1, refused},
		{"ROLLBACK, 201", 0, 500, ended, 0, runs},
		{"ROLLBACK AND CHAIN, 201", 0, 500, ended, 0, runs},
	}
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 1, pgstore.TxConfig{MaxResponse: responseLimit})
		for i, c := range cases {
			t.Run(c.script, func(t *testing.T) {
				var config httpguard.IdempotentConfig
				if c.decide != 0 {
					config.Decide = func(int) httpguard.Effect { return c.decide }
				}
				key := strconv.Itoa(i)
				for sent, orderKey := range map[string]string{key: key, "": "keyless " + key} {
					w := post(recovering(protect(t, g, config, s.scripted(t, orderKey, c.script))), sent)
					wantResponse(t, w, c.status, c.text)
					if got, want := w.Header().Get("Location") != "", c.text == ""; got != want {
						t.Errorf("the handler's header was sent: %t, want %t", got, want)
					}
					s.wantOrders(t, orderKey, c.orders)
				}

				w := post(protect(t, g, httpguard.IdempotentConfig{}, s.createOrder), key)
				switch c.retry {
				case runs:
					wantResponse(t, w, 201, "")
					s.wantOrders(t, key, 1)
				case replays:
					wantResponse(t, w, c.status, "")
					s.wantOrders(t, key, c.orders)
				case refused:
					wantResponse(t, w, 409, "replay-unavailable")
					s.wantOrders(t, key, 1)
				}
				if got, want := w.Header().Get("Idempotent-Replayed") != "", c.retry == replays; got != want {
					t.Errorf("replayed: %t, want %t", got, want)
				}
			})
		}
	})
}

func TestTxGuardAppliesSmallerMaxResponseIncludingHeaders(t *testing.T) {
	s := newShop(t, directDrivers[0])
	for _, c := range []struct{ guard, middleware int }{{responseLimit, 0}, {0, responseLimit}, {responseLimit, 5000}} {
		g := s.guard(t, 1, pgstore.TxConfig{MaxResponse: c.guard})
		h := protect(t, g, httpguard.IdempotentConfig{MaxResponse: int64(c.middleware)}, s.scripted(t, "k", "write"))
		wantResponse(t, post(h, "k"), 500, "MaxResponse (1000 bytes)")
	}
	s.wantOrders(t, "k", 0)
}

func TestTxGuardLimitsOnlyStoredResponses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const size = 3 << 20
	s := newShop(t, directDrivers[0])
	g := s.guard(t, 1, pgstore.TxConfig{})
	export := func(w http.ResponseWriter, r *http.Request) {
		s.scripted(t, "k", "201, flush")(w, r)
		w.Write(make([]byte, size))
	}
	h := protect(t, g, httpguard.IdempotentConfig{}, export)
	wantResponse(t, post(h, "k"), 500, "MaxResponse (1048576 bytes)")
	wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{KeylessWindow: time.Minute}, export), ""), 500, "MaxResponse")
	s.wantOrders(t, "k", 0)
	if w := post(h, ""); w.Code != 201 || w.Body.Len() != size {
		t.Errorf("got status %d and %d bytes without a key, want 201 and %d", w.Code, w.Body.Len(), size)
	}
	s.wantOrders(t, "k", 1)

	wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
		export(w, r)
		chunk := make([]byte, size)
		for range 30 {
			w.Write(chunk)
		}
	}), ""), 500, "67108864 bytes")
	s.wantOrders(t, "k", 1)

	s.atCommit(t, "RAISE EXCEPTION 'refused'")
	wantResponse(t, post(h, ""), 503, "nothing was saved") // the response still waits for the commit
}

func TestTxGuardSendsNoSuccessIfCommitFails(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		must(t, execute(t, s.db, "ALTER TABLE orders ADD UNIQUE (key) INITIALLY DEFERRED; INSERT INTO orders (key) VALUES ('k')"))
		g := s.guard(t, 1, pgstore.TxConfig{})
		h := protect(t, g, httpguard.IdempotentConfig{}, s.scripted(t, "k", "201, write, flush"))
		keyed, keyless := post(h, "k"), post(h, "")
		wantResponse(t, keyed, 503, "Retry later with the same key")
		wantResponse(t, keyless, 503, "nothing was saved")
		if keyed.Header().Get("Retry-After") == "" || keyless.Header().Get("Retry-After") != "" {
			t.Errorf("got headers %v and %v, want Retry-After only with a key", keyed.Header(), keyless.Header())
		}
		_, err := s.do(t, g, "k")
		wantErrText(t, err, "rolled back")

		must(t, execute(t, s.db, "DELETE FROM orders"))
		wantResponse(t, post(h, "k"), 201, "")
		s.wantOrders(t, "k", 1)
	})
}

func TestTxGuardRollsBackAtTimeout(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		hasty := s.guard(t, 1, pgstore.TxConfig{ExecTimeout: 100 * time.Millisecond})
		patient := protect(t, s.guard(t, 1, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, s.createOrder)
		for status, want := range map[int]int{201: 500, 409: 500, 504: 504} {
			key, ran := strconv.Itoa(status), false
			h := protect(t, hasty, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
				ran = true
				txExec(r.Context(), "SET LOCAL idle_in_transaction_session_timeout = 0") // leave it to the guard
				s.insert(r.Context(), key)
				<-r.Context().Done()
				if s.driver.name != "pgxpool" {
					s.awaitNoTransaction(t)
				}
				w.WriteHeader(status)
			})
			var w *httptest.ResponseRecorder
			for ctx := patience(t); !ran; must(t, ctx.Err()) { // on a busy machine, the claim can time out
				w = post(h, key)
			}
			wantResponse(t, w, want, map[int]string{500: "ExecTimeout"}[want])
			s.awaitNoTransaction(t)
			s.wantOrders(t, key, 0)
			wantResponse(t, post(patient, key), 201, "")
		}
	})
}

func TestTxGuardSurvivesRowsLeftOpen(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 1, pgstore.TxConfig{})
		w := post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
			txQueryRow(r.Context(), s.insertStatement(), "k") // without Scan
			w.WriteHeader(http.StatusCreated)
		}), "k")
		s.awaitNoTransaction(t)
		s.wantOrders(t, "k", map[int]int{201: 1}[w.Code])
		wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, s.createOrder), "k"), 201, "")
		s.wantOrders(t, "k", 1)
	})
}

func TestTxGuardCommitsAfterClientLeaves(t *testing.T) {
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 1, pgstore.TxConfig{})
		for _, key := range []string{"k", ""} {
			ctx, leave := context.WithCancel(t.Context())
			protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
				leave()
				s.createOrder(w, r)
			}).ServeHTTP(httptest.NewRecorder(), newPost(key).WithContext(ctx))
			s.wantOrders(t, key, 1)
		}
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestTxGuardWithoutKey(t *testing.T) {
	s := newShop(t, directDrivers[0])
	g := s.guard(t, 1, pgstore.TxConfig{})
	values := map[string]bool{}
	h := protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
		values[httpguard.RunOf(r.Context()).Key.Value] = true
		io.ReadAll(r.Body)
		s.createOrder(w, r)
	})
	// The second request needs the only connection while the first sends its body.
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/orders", readerFunc(func([]byte) (int, error) {
		wantResponse(t, post(h, ""), 201, "")
		return 0, io.EOF
	})))
	s.wantOrders(t, "", 2)
	if records := queryInt(t, s.db, "SELECT count(*) FROM idempotency_record"); records != 0 || len(values) != 2 {
		t.Errorf("got %d records and the key values %v, want no record and two values", records, values)
	}
	wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{Required: true}, s.createOrder), ""), 400, "key-missing")
	wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{MaxBody: 1}, s.createOrder), ""), 413, "body-too-large")
	wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, h.ServeHTTP), ""), 500, "misconfigured")

	protect(t, g, httpguard.IdempotentConfig{}, func(_ http.ResponseWriter, r *http.Request) {
		if pgstore.Tx(r.Context()) != nil {
			t.Error("a GET request has a transaction")
		}
	}).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/orders", nil))
}

func TestTxGuardWorksWithSubmitOnce(t *testing.T) {
	s := newShop(t, directDrivers[0])
	locker := redlocktest.NewNodes(3).Locker(t, redlock.Config{})
	once, err := httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: oneUser, TTL: 30 * time.Second})
	must(t, err)
	var h http.Handler
	h = once(protect(t, s.guard(t, 2, pgstore.TxConfig{}), httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
		key := r.Header.Get("Idempotency-Key")
		wantResponse(t, post(h, key), map[string]int{"k": 409, "": 429}[key], "")
		s.createOrder(w, r)
	}))
	for _, key := range []string{"k", ""} {
		wantResponse(t, post(h, key), 201, "")
		s.wantOrders(t, key, 1)
	}
}

func TestTxGuardRejectsRunDegraded(t *testing.T) {
	s := newShop(t, directDrivers[0])
	g := s.guard(t, 1, pgstore.TxConfig{})
	_, err := httpguard.Idempotent(g, httpguard.IdempotentConfig{Principal: oneUser, RunDegraded: true})
	wantErrText(t, err, "RunDegraded")
	r := orderRequest
	r.RunDegraded = true
	_, _, err = g.Do(t.Context(), r, s.place)
	wantErr(t, "Do", err, idempotency.ErrInvalid)
}

func TestTxHandlerGetsBodyThatOperationRead(t *testing.T) {
	g := newShop(t, directDrivers[0]).guard(t, 1, pgstore.TxConfig{})
	h := protect(t, g, httpguard.IdempotentConfig{Operation: func(r *http.Request) string {
		body, _ := io.ReadAll(r.Body)
		return string(body)
	}}, func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) })
	for _, key := range []string{"k", ""} {
		wantResponse(t, post(h, key), http.StatusOK, "one book")
	}
}

package postgres

import (
	"context"
	"database/sql"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

var forClicks = httpguard.IdempotentConfig{Wait: waitTimeout, KeylessWindow: time.Hour}

const endWindow = "UPDATE idempotency_record SET expires_at = expires_at - interval '61 minutes'"

func startPost(h http.Handler, key string) <-chan *httptest.ResponseRecorder {
	answered := make(chan *httptest.ResponseRecorder, 1)
	go func() { answered <- post(h, key) }()
	return answered
}

// signalPolling returns a Trace that closes polling at the nth claim.
func signalPolling(n int32) (trace *idempotency.Trace, polling <-chan struct{}) {
	reached := make(chan struct{})
	var claims atomic.Int32
	return &idempotency.Trace{Called: func(e idempotency.CallEvent) {
		if e.Step == "claim" && claims.Add(1) == n {
			close(reached)
		}
	}}, reached
}

func TestTxGuardDuplicatesWaitWithoutConnection(t *testing.T) {
	const duplicates = 3
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		owner := s.guard(t, 1, pgstore.TxConfig{})
		for _, c := range []struct {
			key                 string
			first, want, orders int
		}{{"a", 201, 201, 1}, {"b", 500, 201, 1}, {"c", 402, 402, 0}, {"", 201, 201, 1}, {"", 500, 201, 2}, {"", 402, 201, 3}} {
			trace, polling := signalPolling(duplicates + 1)
			other := protect(t, s.guard(t, 1, pgstore.TxConfig{Trace: trace}), forClicks, s.createOrder)
			var waiting []<-chan *httptest.ResponseRecorder
			first := post(protect(t, owner, forClicks, func(w http.ResponseWriter, r *http.Request) {
				for range duplicates {
					waiting = append(waiting, startPost(other, c.key))
				}
				<-polling
				wantResponse(t, post(other, "unrelated"), 201, "") // needs the only connection
				_, err := s.insert(r.Context(), c.key)
				must(t, err)
				w.WriteHeader(c.first)
			}), c.key)
			wantResponse(t, first, c.first, "")
			for _, duplicate := range waiting {
				wantResponse(t, <-duplicate, c.want, "")
			}
			s.wantOrders(t, c.key, c.orders)
			_, err := s.db.Exec(endWindow)
			must(t, err)
		}
	})
}

// A commit that takes longer than the window publishes a record that has already expired.
func TestTxGuardReplaysRecordThatExpiredDuringWait(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	s := newShop(t, directDrivers[0])
	trace, polling := signalPolling(1)
	owner, waiter := s.guard(t, 1, pgstore.TxConfig{}), s.guard(t, 1, pgstore.TxConfig{Trace: trace})
	_, err := s.db.Exec(`
		CREATE FUNCTION expire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.expires_at = clock_timestamp(); RETURN NEW; END';
		CREATE TRIGGER expire BEFORE UPDATE ON idempotency_record FOR EACH ROW EXECUTE FUNCTION expire()`)
	must(t, err)
	var duplicate <-chan *httptest.ResponseRecorder
	first := post(protect(t, owner, forClicks, func(w http.ResponseWriter, r *http.Request) {
		duplicate = startPost(protect(t, waiter, forClicks, s.createOrder), "")
		<-polling
		_, err := s.insert(r.Context(), "")
		must(t, err)
		must(t, txExec(r.Context(), "SELECT pg_sleep(2)")) // stands for the window
		w.WriteHeader(http.StatusCreated)
	}), "")
	wantResponse(t, first, 201, "")
	wantResponse(t, <-duplicate, 201, "")
	s.wantOrders(t, "", 1)
}

func TestTxGuardDeletesWindowedRecordOnlyAfterExpiryGrace(t *testing.T) {
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		wantResponse(t, post(protect(t, s.guard(t, 1, pgstore.TxConfig{}), forClicks, s.createOrder), ""), 201, "")
		for _, c := range []struct {
			expired string
			kept    bool
		}{{"1 second", true}, {"61 seconds", false}} {
			_, err := s.db.Exec("UPDATE idempotency_record SET expires_at = now() - $1::text::interval", c.expired)
			must(t, err)
			must(t, s.warmUp(t.Context(), s.guard(t, 1, pgstore.TxConfig{})))
			kept := queryInt(t, s.db, "SELECT count(*) FROM idempotency_record WHERE expires_at < now()") > 0
			if kept != c.kept {
				t.Errorf("%s after its expiry, the record is kept: %t", c.expired, kept)
			}
		}
	})
}

func TestSlowAfterCommitOnlyExtendsItsOwnRecord(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		cfg := httpguard.IdempotentConfig{KeylessWindow: 2 * time.Second}
		h := protect(t, s.guard(t, 1, pgstore.TxConfig{}), cfg, func(w http.ResponseWriter, r *http.Request) {
			pgstore.AfterCommit(r.Context(), func(context.Context) {
				_, err := s.db.Exec(`CREATE TABLE updates ();
					CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT
						AS 'BEGIN INSERT INTO updates DEFAULT VALUES; RETURN NULL; END';
					CREATE TRIGGER note AFTER UPDATE ON idempotency_record EXECUTE FUNCTION note()`)
				must(t, err)
				for _, c := range []struct {
					owner, left string
					extended    int64
				}{{"", "0", 1}, {"", "1 hour", 0}, {"another", "0", 0}} {
					_, err := s.db.Exec("UPDATE idempotency_record SET owner = owner || $1, expires_at = now() + $2::text::interval, lease_until = now() + $2::text::interval", c.owner, c.left)
					must(t, err)
					const updates = "SELECT count(*) FROM updates"
					for ctx, n := patience(t), queryInt(t, s.db, updates); queryInt(t, s.db, updates) == n; must(t, ctx.Err()) {
						time.Sleep(10 * time.Millisecond)
					}
					if n := queryInt(t, s.db, "SELECT count(*) FROM idempotency_record WHERE expires_at <> lease_until"); n != c.extended {
						t.Errorf("%+v: %d records have a new expiry", c, n)
					}
				}
			})
			s.createOrder(w, r)
		})
		wantResponse(t, post(h, ""), 201, "")
	})
}

func TestTxGuardComparesEachWaitingRequest(t *testing.T) {
	s := newShop(t, directDrivers[0])
	for _, queries := range [][]string{{"", "other"}, {"other", ""}} {
		key := "key-" + queries[0]
		polls := make(chan struct{})
		waiter := protect(t, s.guard(t, 1, pgstore.TxConfig{Trace: &idempotency.Trace{Called: func(idempotency.CallEvent) {
			select {
			case polls <- struct{}{}:
			default:
			}
		}}}), forClicks, s.createOrder)
		var waiting sync.WaitGroup
		post(protect(t, s.guard(t, 1, pgstore.TxConfig{}), forClicks, func(w http.ResponseWriter, r *http.Request) {
			for _, query := range queries {
				waiting.Go(func() {
					w, r := httptest.NewRecorder(), newPost(key)
					r.URL.RawQuery = query
					waiter.ServeHTTP(w, r)
					wantResponse(t, w, map[string]int{"": 201, "other": 422}[query], "")
				})
				<-polls
				<-polls
			}
			s.createOrder(w, r)
		}), key)
		waiting.Wait()
		s.wantOrders(t, key, 1)
	}
}

func TestCompleteTxKeepsWindowedRecordForOneWindow(t *testing.T) {
	db, store := newStore(t, "CREATE TABLE orders (key text PRIMARY KEY)")
	h := protect(t, guard(t, store, idempotency.Config{}), forClicks, func(w http.ResponseWriter, r *http.Request) {
		ctx, run := r.Context(), httpguard.RunOf(r.Context())
		response := httpguard.Response{Status: http.StatusCreated}
		must(t, within(ctx, db, func(tx *sql.Tx) error {
			if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1)", run.Key.Value); err != nil {
				return err
			}
			return store.CompleteTx(ctx, tx, run.Execution, response.Result())
		}))
		response.Send(w)
	})
	for range 2 {
		wantResponse(t, post(h, ""), 201, "")
		wantResponse(t, post(h, ""), 201, "")
		_, err := db.Exec(endWindow)
		must(t, err)
	}
	if n := queryInt(t, db, "SELECT count(*) FROM orders"); n != 2 {
		t.Errorf("two double clicks gave %d orders", n)
	}
}

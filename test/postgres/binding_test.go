package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/storetest"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

var claimOfOrder = idempotency.ClaimRequest{Key: order, Fingerprint: printOfX, Owner: "a", Lease: time.Hour, Retention: time.Hour}

// lateBinders maps drivers to the settings with which a Store needs transactions.
var lateBinders = map[string]string{"postgres": "", "pgx": "default_query_exec_mode=describe_exec"}

// newTable creates a table for records. It returns a direct pool and the table's qualified name.
func newTable(t *testing.T) (*sql.DB, string) {
	t.Helper()
	db, _ := newStore(t, "")
	return db, currentSchema(t, db) + ".idempotency_record"
}

// beforeBind calls f whenever a client of p is about to send a statement's arguments.
func beforeBind(p *proxy, f func()) {
	p.intercept(func(m message) bool {
		if m.fromClient && m.kind == 'B' {
			f()
		}
		return true
	})
}

// countRoundTrips returns the number of times that clients of p wait for the server during f.
func countRoundTrips(p *proxy, f func()) int32 {
	var n atomic.Int32
	p.intercept(func(m message) bool {
		if m.fromClient && (m.kind == 'Q' || m.kind == 'S') {
			n.Add(1)
		}
		return true
	})
	f()
	return n.Load()
}

// Between each of the Store's statements and its arguments, another client uses the pooler.
func TestStoreKeepsItsArgumentsBehindPooler(t *testing.T) {
	for driver, setting := range lateBinders {
		t.Run(driver, func(t *testing.T) {
			direct, table := newTable(t)
			dsn := pooler(t, "transaction").DSN("postgres")
			other, _ := openStore(t, "", "postgres", dsn+" binary_parameters=yes")
			p := newProxy(t, dsn)
			var intrusions atomic.Int32
			beforeBind(p, func() {
				if _, err := other.Exec("SELECT $1::text", "other"); err == nil {
					intrusions.Add(1)
				}
			})
			db, s := openStore(t, table, driver, p.dsn+" "+setting)
			db.SetMaxOpenConns(5) // leave some of the pooler's sessions to the other client
			wantErr(t, "Check", s.Check(t.Context()), nil)
			_, err := s.DeleteExpired(t.Context(), 1)
			wantErr(t, "DeleteExpired", err, nil)
			if driver == "postgres" && !testing.Short() {
				storetest.Run(t, subjectFor(s, direct))
			}
			if intrusions.Load() == 0 {
				t.Error("the other client never ran a statement")
			}
		})
	}
}

// The application's query has the arguments that would make the Store's last statement delete a record.
func TestApplicationsArgumentsMissStoreBehindPooler(t *testing.T) {
	_, table := newTable(t)
	dsn := pooler(t, "transaction").DSN("postgres")
	_, s := openStore(t, table, "postgres", dsn)
	_, err := s.Claim(t.Context(), claimOfOrder)
	must(t, err)
	p := newProxy(t, dsn)
	beforeBind(p, func() {
		wantErr(t, "Abandon", s.Abandon(t.Context(), idempotency.AbandonRequest{Key: requestFor("other").Key, Owner: "b"}), nil)
	})
	application, _ := openStore(t, "", "postgres", p.dsn)
	_, err = application.Exec("SELECT $1::text, $2::text, $3::boolean", order.String(), "a", false)
	wantErrText(t, err, "unnamed prepared statement does not exist")
	_, err = s.Get(t.Context(), order)
	wantErr(t, "Get", err, nil)
}

func TestStoreUsesTransactionsOnlyIfDriverNeedsThem(t *testing.T) {
	for _, c := range []struct {
		mode, driver, setting string
		want                  int32
	}{
		{"session", "pgx", "", 2},
		{"transaction", "pgx", "default_query_exec_mode=exec", 2},
		{"statement", "pgx", "default_query_exec_mode=exec", 2},
		{"statement", "pgx", "default_query_exec_mode=simple_protocol", 2},
		{"statement", "postgres", "binary_parameters=yes", 2},
		{"transaction", "postgres", "", 8},
	} {
		t.Run(strings.Join([]string{c.mode, c.driver, c.setting}, " "), func(t *testing.T) {
			_, table := newTable(t)
			p := newProxy(t, pooler(t, c.mode).DSN("postgres"))
			db, s := openStore(t, table, c.driver, p.dsn+" "+c.setting)
			db.SetMaxOpenConns(1)
			g := guard(t, s, idempotency.Config{Lease: time.Hour, StoreTimeout: waitTimeout})
			// The first call prepares statements. pgx also pings a connection that was idle for a second.
			var got int32
			for i := 0; i < 10 && got != c.want; i++ {
				got = countRoundTrips(p, func() {
					_, info, err := g.Do(t.Context(), requestFor(fmt.Sprint(i)), respondWith(new(atomic.Int32), "o1001"))
					must(t, err)
					must(t, info.StoreErr)
					must(t, g.Wait(t.Context()))
				})
			}
			if got != c.want {
				t.Errorf("a request took %d round trips, want %d", got, c.want)
			}
		})
	}
}

// A new schema makes the server parse every prepared statement again.
func TestStoreRecognizesLibPQDuringMigration(t *testing.T) {
	_, table := newTable(t)
	p := newProxy(t, server.DSN("postgres"))
	beforeBind(p, sync.OnceFunc(func() {
		_, err := admin.Exec("CREATE SCHEMA migration; DROP SCHEMA migration")
		wantErr(t, "migration", err, nil)
	}))
	_, s := openStore(t, table, "postgres", p.dsn)
	get := func() {
		_, err := s.Get(t.Context(), order)
		wantErr(t, "Get", err, idempotency.ErrNotFound)
	}
	get()
	if got := countRoundTrips(p, get); got != 4 {
		t.Errorf("Get took %d round trips, want the 4 of a transaction", got)
	}
}

func TestStoreLearnsNothingAboutDriverFromOutage(t *testing.T) {
	_, table := newTable(t)
	p := newProxy(t, pooler(t, "statement").DSN("postgres"))
	_, s := openStore(t, table, "pgx", p.dsn+" default_query_exec_mode=exec")
	p.intercept(func(message) bool { return false })
	if _, err := s.Claim(t.Context(), claimOfOrder); err == nil {
		t.Fatal("Claim succeeded during the outage")
	}
	p.intercept(nil)
	_, err := s.Claim(t.Context(), claimOfOrder)
	wantErr(t, "Claim", err, nil)
}

func TestStoreWithLibPQRefusesStatementPooler(t *testing.T) {
	_, table := newTable(t)
	_, s := openStore(t, table, "postgres", pooler(t, "statement").DSN("postgres"))
	_, err := s.Claim(t.Context(), claimOfOrder)
	wantErrText(t, err, "pool_mode=transaction")
	wantErrText(t, s.Check(t.Context()), "pool_mode=transaction")
}

func TestStoreWithLibPQReadsFromStandby(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	pgproc.Require(t)
	ctx := patience(t)
	primary, err := pgproc.Start(ctx)
	must(t, err)
	defer primary.Close()
	db, s := openStore(t, "", "postgres", primary.DSN("postgres"))
	must(t, execute(t, db, s.Schema()))
	g := guard(t, s, idempotency.Config{})
	_, _, err = g.Do(ctx, orderRequest, respondWith(new(atomic.Int32), "o1001"))
	must(t, err)
	standby, err := primary.Standby(ctx)
	must(t, err)
	defer standby.Close()

	_, s = openStore(t, "", "postgres", standby.DSN("postgres"))
	_, result, err := guard(t, s, idempotency.Config{}).Lookup(ctx, order)
	if err != nil || string(result.Response) != "o1001" {
		t.Errorf("Lookup returned %q, %v", result.Response, err)
	}
	for _, err := range s.List(ctx, idempotency.Filter{}) {
		wantErr(t, "List", err, nil)
	}
	_, err = s.Claim(ctx, claimOfOrder)
	wantErrText(t, err, "connect to the primary")
}

// A host freezes after its claim has locked the record, and before its COMMIT.
func TestFrozenStoreWithLibPQBlocksNoRetry(t *testing.T) {
	_, table := newTable(t)
	dsn := pooler(t, "transaction").DSN("postgres")
	p := newProxy(t, dsn)
	frozen, freeze := context.WithCancel(t.Context())
	defer freeze()
	p.intercept(func(m message) bool {
		if m.fromClient && strings.HasPrefix(m.body, "COMMIT") {
			freeze()
		}
		if m.fromClient && frozen.Err() != nil {
			<-t.Context().Done()
			return false
		}
		return true
	})
	_, s := openStore(t, table, "postgres", p.dsn)
	var host sync.WaitGroup
	t.Cleanup(host.Wait)
	host.Go(func() {
		for frozen.Err() == nil { // a busy machine may miss the deadline
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			s.Claim(ctx, claimOfOrder)
			cancel()
		}
	})
	select {
	case <-frozen.Done():
	case <-patience(t).Done():
		t.Fatal("the Store sent no COMMIT")
	}

	_, other := openStore(t, table, "postgres", dsn)
	_, info, err := guard(t, other, idempotency.Config{}).Do(t.Context(), orderRequest, respondWith(new(atomic.Int32), "o1001"))
	if err != nil || !info.Ran {
		t.Errorf("the retry returned %+v, %v", info, err)
	}
}

// Drivers report a dead connection in several ways. Even after a terminated session, that depends on
// whether the server's process has exited yet.
func TestStoreSkipsDeadConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const idle = 5
	for driver, setting := range lateBinders {
		for _, death := range []string{"terminated", "closed", "reset"} {
			t.Run(driver+" "+death, func(t *testing.T) {
				_, table := newTable(t)
				dsn := server.DSN("postgres")
				p := newProxy(t, dsn)
				p.resets.Store(death == "reset")
				if death != "terminated" {
					dsn = p.dsn
				}
				db, s := openStore(t, table, driver, dsn+" application_name=restarted "+setting)
				_, err := s.Claim(t.Context(), claimOfOrder)
				must(t, err)
				openIdleConns(t, db, idle)

				if death == "terminated" {
					until(t, patience(t), admin, "SELECT count(pg_terminate_backend(pid)) = 0 FROM pg_stat_activity WHERE application_name = 'restarted'")
				}
				var queries atomic.Int32
				p.intercept(func(m message) bool {
					isQuery := m.fromClient && m.kind == 'Q'
					return !isQuery || queries.Add(1) > idle
				})
				_, err = s.Get(t.Context(), order)
				wantErr(t, "Get", err, nil)
				if open := db.Stats().OpenConnections; open >= idle {
					t.Errorf("the pool still has %d connections, so Get met no dead one", open)
				}
			})
		}
	}
}

func TestStoreTriesOnlyOneNewConnection(t *testing.T) {
	const idle = 5
	_, table := newTable(t)
	p := newProxy(t, server.DSN("postgres"))
	p.resets.Store(true)
	db, s := openStore(t, table, "postgres", p.dsn)
	_, err := s.Claim(t.Context(), claimOfOrder)
	must(t, err)
	openIdleConns(t, db, idle)
	var begins atomic.Int32
	p.intercept(func(m message) bool {
		if m.fromClient && strings.HasPrefix(m.body, "BEGIN") {
			begins.Add(1)
			return false
		}
		return true
	})
	_, err = s.Get(patience(t), order)
	wantErr(t, "Get", err, syscall.ECONNRESET)
	if got := begins.Load(); got != idle+1 {
		t.Errorf("Get tried %d connections, want %d", got, idle+1)
	}
}

func TestStoreDoesNotRepeatPoolersRefusal(t *testing.T) {
	const idle = 5
	_, table := newTable(t)
	db, s := openStore(t, table, "pgx", pooler(t, "statement").DSN("postgres")+" "+lateBinders["pgx"])
	openIdleConns(t, db, idle)
	_, err := s.Get(t.Context(), order)
	wantErrText(t, err, "pool_mode=transaction")
	if got := db.Stats().Idle; got != idle-1 {
		t.Errorf("the pool has %d idle connections, want %d", got, idle-1)
	}
}

// To lib/pq, a pooler that gives up waiting for a server looks like a dead connection.
func TestStoreDoesNotRepeatSlowFailure(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const timeout = 4 * time.Second
	_, table := newTable(t)
	p := newProxy(t, server.DSN("postgres"))
	db, s := openStore(t, table, "postgres", p.dsn)
	_, err := s.Claim(t.Context(), claimOfOrder)
	must(t, err)
	openIdleConns(t, db, 5)
	var begins atomic.Int32
	p.intercept(func(m message) bool {
		if m.fromClient && strings.HasPrefix(m.body, "BEGIN") && begins.Add(1) == 1 {
			time.Sleep(timeout / 2)
			return false
		}
		return true
	})
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	_, err = s.Get(ctx, order)
	if got := begins.Load(); got != 1 || err == nil {
		t.Errorf("Get returned %v after %d tries, want the error of the first", err, got)
	}
}

// openIdleConns leaves n idle connections in db.
func openIdleConns(t *testing.T, db *sql.DB, n int) {
	t.Helper()
	for range n {
		conn, err := db.Conn(t.Context())
		must(t, err)
		defer conn.Close()
	}
}

// The application shares the pool, so it must not inherit a transaction or its timeouts.
func TestStoreWithLibPQLeavesConnectionClean(t *testing.T) {
	direct, table := newTable(t)
	db, s := openStore(t, table, "postgres", server.DSN("postgres"))
	db.SetMaxOpenConns(1)
	wantClean := func(after string) {
		t.Helper()
		if got := queryInt(t, db, "SELECT sum(setting::int) FROM pg_settings WHERE name IN ('statement_timeout', 'idle_in_transaction_session_timeout')"); got != 0 {
			t.Errorf("after %s, the timeouts add up to %d ms", after, got)
		}
	}
	_, err := s.Claim(t.Context(), claimOfOrder)
	must(t, err)
	wantClean("a success")

	_, err = s.DeleteExpired(t.Context(), -1)
	wantErrText(t, err, "negative")
	wantClean("an error")

	must(t, execute(t, begin(t, direct, levels[0]), "SELECT FROM idempotency_record FOR UPDATE"))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := s.Claim(ctx, claimOfOrder); err == nil {
		t.Error("Claim ignored the row lock")
	}
	wantClean("a timeout")
}

// A Store on pgx leaves its statements prepared in the pooler's session.
func TestStoreIsNotMisledByStatementsOfAnotherDriver(t *testing.T) {
	_, table := newTable(t)
	dsn := pooler(t, "transaction").DSN("postgres")
	_, other := openStore(t, table, "pgx", dsn)
	_, err := other.Get(t.Context(), order)
	wantErr(t, "Get", err, idempotency.ErrNotFound)
	p := newProxy(t, dsn)
	_, s := openStore(t, table, "postgres", p.dsn)
	get := func() {
		_, err := s.Get(t.Context(), order)
		wantErr(t, "Get", err, idempotency.ErrNotFound)
	}
	get()
	if n := countRoundTrips(p, get); n != 4 {
		t.Errorf("Get took %d round trips, want the 4 of a transaction", n)
	}
}

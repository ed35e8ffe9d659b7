package postgres

import (
	"context"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// A pgx.Tx is left out, because it must not be used by two goroutines at all.
func TestRejectionCommitsNoWriteOfLeftoverGoroutine(t *testing.T) {
	forEachShop(t, directDrivers[:2], func(t *testing.T, s *shop) {
		g := s.guard(t, 1, pgstore.TxConfig{})
		for i := range 30 {
			key := strconv.Itoa(i)
			writing, stopped := make(chan struct{}), make(chan struct{})
			w := post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
				tx := pgstore.Tx(r.Context())
				write := func() error {
					_, err := tx.Exec("INSERT INTO "+s.schema+".orders (key) VALUES ($1)", key)
					return err
				}
				go func() {
					defer close(stopped)
					err := write()
					close(writing)
					for err == nil {
						err = write()
					}
				}()
				<-writing
				http.Error(w, "sold out", http.StatusConflict)
			}), key)
			<-stopped
			if w.Code != http.StatusConflict && w.Code != http.StatusServiceUnavailable {
				t.Errorf("got %d %s, want 409 or 503", w.Code, w.Body)
			}
			s.wantOrders(t, key, 0)
		}
	})
}

// A hookedPool begins transactions that call a hook before each Exec and the commit.
type hookedPool struct {
	*pgxpool.Pool
}

type hookedTx struct {
	pgx.Tx
	hook func() // set by the handler
}

func (p hookedPool) Begin(ctx context.Context) (*hookedTx, error) {
	tx, err := p.Pool.Begin(ctx)
	return &hookedTx{tx, func() {}}, err
}

func (tx *hookedTx) Exec(ctx context.Context, statement string, args ...any) (pgconn.CommandTag, error) {
	tx.hook()
	return tx.Tx.Exec(ctx, statement, args...)
}

func (tx *hookedTx) Commit(ctx context.Context) error {
	tx.hook()
	return tx.Tx.Commit(ctx)
}

// One late write is made before each of the guard's steps in turn.
func TestRejectionCommitsNoWriteBetweenItsSteps(t *testing.T) {
	s := newShop(t, txDriver{name: "pgxpool"})
	config := pgstore.TxConfig{Table: s.schema + ".idempotency_record", StoreTimeout: waitTimeout}
	g, err := pgstore.NewTxGuardPgx(t.Context(), hookedPool{s.pool(t, 1).native}, config)
	must(t, err)
	t.Cleanup(func() { must(t, g.Wait(patience(t))) })
	for late := 1; ; late++ {
		key, steps := strconv.Itoa(late), 0
		w := post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, r *http.Request) {
			tx := pgstore.TxPgx[*hookedTx](r.Context())
			tx.hook = func() {
				steps++
				if steps == late {
					tx.Tx.Exec(t.Context(), s.insertStatement(), key)
				}
			}
			http.Error(w, "sold out", http.StatusConflict)
		}), key)
		s.wantOrders(t, key, 0)
		if steps < late {
			wantResponse(t, w, http.StatusConflict, "sold out")
			if steps < 3 {
				t.Errorf("the guard took %d steps, want an undo, a write and a commit", steps)
			}
			return
		}
		if w.Code != http.StatusConflict && w.Code != http.StatusServiceUnavailable {
			t.Errorf("write before step %d: got %d %s, want 409 or 503", late, w.Code, w.Body)
		}
	}
}

func TestRejectionIsReplayedWhateverItsText(t *testing.T) {
	const key = `"'$1\\\"{response}'--"`
	body := "'); DROP TABLE orders; -- \x00\xff\\ $1 {key}" + strings.Repeat("x", 1<<19)
	forEachShop(t, allDrivers, func(t *testing.T, s *shop) {
		g := s.guard(t, 1, pgstore.TxConfig{})
		post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusConflict)
			w.Write([]byte(body))
		}), key)
		if w := post(protect(t, g, httpguard.IdempotentConfig{}, s.createOrder), key); w.Code != http.StatusConflict || w.Body.String() != body {
			t.Errorf("got %d %.200q, want the stored rejection", w.Code, w.Body)
		}
	})
}

// statementLog records the text of statements, as a tracer or the server's log would.
type statementLog struct {
	mu   sync.Mutex // guards text
	text string
}

func (l *statementLog) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text += data.SQL
	return ctx
}

func (*statementLog) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestRejectionStaysOutOfStatementText(t *testing.T) {
	const secret = "alice@example.com"
	s, log := newShop(t, directDrivers[0]), new(statementLog)
	config, err := pgx.ParseConfig(s.dsn)
	must(t, err)
	config.Tracer = log
	db := stdlib.OpenDB(*config)
	t.Cleanup(func() { db.Close() })
	g := s.guardOn(t, txPool{db: db}, pgstore.TxConfig{})
	wantResponse(t, post(protect(t, g, httpguard.IdempotentConfig{}, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, secret, http.StatusConflict)
	}), secret), http.StatusConflict, secret)
	must(t, g.Wait(t.Context()))
	leaked := strings.Contains(log.text, secret) || strings.Contains(log.text, hex.EncodeToString([]byte(secret)))
	if leaked || !strings.Contains(log.text, "ROLLBACK TO") {
		t.Errorf("got these statements, want a rejection without its key and body:\n%s", log.text)
	}
}

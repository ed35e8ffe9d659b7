package serve

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// server is the PostgreSQL server that all tests share, or nil if PostgreSQL is
// not installed.
var server *pgproc.Server

func TestMain(m *testing.M) {
	if _, err := pgproc.Find(); err == nil {
		if server, err = pgproc.Start(context.Background()); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		defer server.Close()
	}
	m.Run()
}

var databases atomic.Int32

// newDatabase creates an empty database and returns its name.
func newDatabase(t *testing.T) string {
	t.Helper()
	pgproc.Require(t)
	name := fmt.Sprintf("shop%d", databases.Add(1))
	execute(t, connect(t, server.DSN("postgres")), "CREATE DATABASE "+name)
	return name
}

// pooledDSN starts PgBouncer in transaction mode and returns the DSN that the
// README recommends for it.
func pooledDSN(t *testing.T, database string) string {
	t.Helper()
	pgproc.RequireBouncer(t)
	bouncer, err := server.Pool(t.Context(), "transaction")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { bouncer.Close() })
	return bouncer.DSN(database) + " default_query_exec_mode=exec"
}

func connect(t *testing.T, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// A session is a [sql.DB] or a [sql.Tx].
type session interface {
	ExecContext(context.Context, string, ...any) (sql.Result, error)
	QueryRowContext(context.Context, string, ...any) *sql.Row
}

// begin starts a transaction that is rolled back when the test ends.
func begin(t *testing.T, db *sql.DB) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return tx
}

func execute(t *testing.T, s session, statements string) {
	t.Helper()
	if _, err := s.ExecContext(t.Context(), statements); err != nil {
		t.Fatalf("%s: %v", statements, err)
	}
}

// query returns the single value that statement selects.
func query(t *testing.T, s session, statement string) (value string) {
	t.Helper()
	if err := s.QueryRowContext(t.Context(), statement).Scan(&value); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
	return value
}

// An instance is a call of [Run] that ends with the test.
type instance struct {
	url    string
	config shop.Config
}

// startInstances starts n instances at once and waits until all are listening.
func startInstances(t *testing.T, n int, dsn string, flags ...string) []*instance {
	t.Helper()
	return startWithLocks(t, n, dsn, "", nil, flags...)
}

// startWithLocks is like startInstances. If locks is not empty, it replaces the
// default lock nodes. parts is used as [Hooks.Parts].
func startWithLocks(t *testing.T, n int, dsn, locks string, parts func(*Parts), flags ...string) []*instance {
	t.Helper()
	world, err := local.New(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { world.Close() })
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	var all []*instance
	configured, ended := make(chan struct{}, n), make(chan error, n)
	for range n {
		args := world.Flags()
		if locks != "" {
			args[slices.Index(args, "-locks")+1] = locks
		}
		s, err := Parse(append(args, flags...), nil)
		if err != nil {
			t.Fatal(err)
		}
		port, err := proc.ReservePort()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(port.Release)
		s.Listen = port.Addr()
		i := &instance{url: "http://" + s.Listen}
		all = append(all, i)
		running.Go(func() {
			ended <- Run(t.Context(), s, Hooks{Parts: parts, Shop: func(c *shop.Config) {
				i.config = *c
				configured <- struct{}{}
			}})
		})
	}
	for range n {
		select {
		case <-configured:
		case err := <-ended:
			t.Fatalf("instance did not start: %v", err)
		}
	}
	for _, i := range all {
		poll.Until(t, "the instance is listening", func() bool {
			if len(ended) > 0 {
				t.Fatalf("instance did not start: %v", <-ended)
			}
			status, _ := i.send(t, "GET", "/healthz", "", "")
			return status == http.StatusOK
		})
	}
	return all
}

var client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

// send returns the status and body of a response, or 0 and an error message.
func (i *instance) send(t *testing.T, method, path, key, body string) (int, string) {
	r, err := http.NewRequestWithContext(t.Context(), method, i.url+path, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	r.Header = http.Header{"X-User": {"u1001"}, "Content-Type": {"application/json"}}
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	res, err := client.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(text)
}

// order retries an order until its response is final, and requires 201.
func (i *instance) order(t *testing.T, key, body string) (response string) {
	t.Helper()
	var status int
	poll.Until(t, "the order has a final response", func() bool {
		status, response = i.send(t, "POST", "/orders", key, body)
		return status != http.StatusAccepted && status != http.StatusServiceUnavailable
	})
	if status != http.StatusCreated {
		t.Fatalf("order %s: got %d %s, want 201", body, status, response)
	}
	return response
}

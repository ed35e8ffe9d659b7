package postgres

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// instanceEnv holds an instanceConfig, and makes the test binary serve POST /orders.
const instanceEnv = "QUORUMLOCK_TEST_INSTANCE"

type instanceConfig struct {
	Protection          protection
	Driver, DSN, Schema string
	Masters             *masters // if not nil, the instance runs serviceHandler
	Wallet              bool     // the instance runs walletHandler instead
}

type protection string

const (
	unguarded     protection = "unguarded"
	plainStore    protection = "store"      // a Store with the zero Config
	reconciled    protection = "completetx" // a Store with its own pool, a Reconciler and CompleteTx
	transactional protection = "transaction"
)

// A fault is the value of a request's Fault header.
type fault string

const (
	noFault          fault = ""
	failOnce         fault = "handler fails"
	killBeforeCommit fault = "killed before commit"
	killAfterCommit  fault = "killed after commit"
)

func (f fault) requested(r *http.Request) bool { return r.Header.Get("Fault") == string(f) }

func killSelf() {
	self, _ := os.FindProcess(os.Getpid())
	self.Kill()
	select {}
}

// serveInstance prints the address on which it serves. It returns only if it fails.
func serveInstance(encoded string) error {
	var c instanceConfig
	if err := json.Unmarshal([]byte(encoded), &c); err != nil {
		return err
	}
	build := c.ownTxHandler
	if c.Protection == transactional {
		build = c.guardTxHandler
	}
	if c.Masters != nil {
		build = c.serviceHandler
	}
	if c.Wallet {
		build = c.walletHandler
	}
	handler, err := build(&shop{schema: c.Schema})
	if err != nil {
		return err
	}
	http.Handle("POST /orders", handler)
	http.HandleFunc("GET /allocated", func(w http.ResponseWriter, _ *http.Request) {
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		fmt.Fprint(w, stats.TotalAlloc)
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(listener.Addr())
	return http.Serve(listener, nil)
}

// instanceConns is the number of connections for handlers. A transactional guard also needs a spare.
const instanceConns = 8

// injectBeforeCommit applies the faults that follow the handler's insert.
func injectBeforeCommit(r *http.Request, err error) error {
	if killBeforeCommit.requested(r) {
		killSelf()
	}
	if failOnce.requested(r) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// dyingWriter kills the process before the first byte of a response.
type dyingWriter struct{ http.ResponseWriter }

func (dyingWriter) WriteHeader(int) { killSelf() }

// guardTxHandler returns a handler that writes in the guard's transaction.
func (c instanceConfig) guardTxHandler(s *shop) (http.Handler, error) {
	ctx := context.Background()
	g, _, err := txDriver{name: c.Driver}.connect(ctx, c.DSN, instanceConns+1, pgstore.TxConfig{Table: c.Schema + ".idempotency_record"})
	if err != nil {
		return nil, err
	}
	if err := s.warmUp(ctx, g); err != nil {
		return nil, err
	}
	h, err := guarded(g, func(w http.ResponseWriter, r *http.Request) {
		id, err := s.insert(r.Context(), r.Header.Get("Idempotency-Key"))
		respondWithOrder(w, id, injectBeforeCommit(r, err))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if killAfterCommit.requested(r) {
			w = dyingWriter{w}
		}
		h.ServeHTTP(w, r)
	}), err
}

// warmUp leaves g with a connection, prepared statements and no work in the background, so that
// the next request always sends the same messages.
func (s *shop) warmUp(ctx context.Context, g *idempotency.Guard) error {
	if _, _, err := g.Do(ctx, requestFor(string(idempotency.NewToken())), s.place); err != nil {
		return err
	}
	return g.Wait(ctx)
}

// ownTxHandler returns a handler that begins and commits a transaction itself.
func (c instanceConfig) ownTxHandler(s *shop) (http.Handler, error) {
	db, err := openPool(c.Driver, c.DSN, instanceConns)
	if err != nil {
		return nil, err
	}
	records, config := db, idempotency.Config{}
	if c.Protection == reconciled {
		config.Reconciler = idempotency.RunAgain // CompleteTx rejects the earlier attempt
		if records, err = openPool(c.Driver, c.DSN, instanceConns); err != nil {
			return nil, err
		}
	}
	store, err := pgstore.New(records, pgstore.Config{Table: c.Schema + ".idempotency_record"})
	if err != nil {
		return nil, err
	}
	createOrder := func(w http.ResponseWriter, r *http.Request) {
		ctx, id := r.Context(), ""
		err := within(ctx, db, func(tx *sql.Tx) error {
			err := tx.QueryRowContext(ctx, s.insertStatement(), r.Header.Get("Idempotency-Key")).Scan(&id)
			if err == nil && c.Protection == reconciled {
				response := httpguard.Response{Status: http.StatusCreated, Body: []byte(id)}
				err = store.CompleteTx(ctx, tx, httpguard.RunOf(ctx).Execution, response.Result())
			}
			return injectBeforeCommit(r, err)
		})
		if killAfterCommit.requested(r) {
			killSelf()
		}
		respondWithOrder(w, id, err)
	}
	if c.Protection == unguarded {
		return http.HandlerFunc(createOrder), nil
	}
	if _, err := db.Exec(store.Schema()); err != nil {
		return nil, err
	}
	g, err := idempotency.New(store, config)
	if err != nil {
		return nil, err
	}
	return guarded(g, createOrder)
}

func guarded(g *idempotency.Guard, h http.HandlerFunc) (http.Handler, error) {
	middleware, err := httpguard.Idempotent(g, httpguard.IdempotentConfig{Principal: oneUser})
	if err != nil {
		return nil, err
	}
	return middleware(h), nil
}

// An instance is a process that runs serveInstance.
type instance struct {
	*proc.Process
	url string
}

func (s *shop) startInstance(t testing.TB, p protection, dsn string) *instance {
	t.Helper()
	return instanceConfig{Protection: p, Driver: s.driver.name, DSN: dsn, Schema: s.schema}.start(t)
}

func (c instanceConfig) start(t testing.TB) *instance {
	t.Helper()
	config, err := json.Marshal(c)
	must(t, err)
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), instanceEnv+"="+string(config))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	process, err := proc.Start(cmd, syscall.SIGKILL)
	must(t, err)
	t.Cleanup(func() { process.Kill() })
	var address string
	_, err = fmt.Fscanln(out, &address)
	must(t, err)
	return &instance{process, "http://" + address}
}

var instanceClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}, Timeout: waitTimeout}

// post sends an order. If there is no response, it returns 0 and the error's text.
func (in *instance) post(key string, f fault) (status int, body string) {
	r, err := http.NewRequest("POST", in.url+"/orders", strings.NewReader(`{"productId":42,"quantity":1}`))
	if err != nil {
		return 0, err.Error()
	}
	r.Header = http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {key}, "Fault": {string(f)}}
	response, err := instanceClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(text)
}

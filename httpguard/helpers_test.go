package httpguard_test

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
)

// The tests state these defaults and limits themselves, so that they notice a change.
const (
	defaultDocs    = "https://github.com/quorumlock/quorumlock/blob/main/docs/http.md"
	defaultMessage = "An identical request was just submitted, so this one was not processed. " +
		"Check the result of the first request before you submit it again."
	defaultTTL  = 5 * time.Second
	defaultHold = 30 * time.Second
	maxCodings  = 5
	maxParts    = 1000

	outageThreshold = 500 * time.Millisecond // how long Quorum retries without a quorum
	minAttempt      = 100 * time.Millisecond // how long its last retry may take
	hungAttempt     = time.Millisecond       // how long it waits for nodes that are known to hang
)

// userHeader is the Principal function for all tests.
func userHeader(r *http.Request) string { return r.Header.Get("User") }

// serve starts a test server for h, using HTTP/2 if http2 is set.
func serve(t testing.TB, h http.Handler, http2 bool) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(serverErrorLog{t}, "", 0)
	if http2 {
		s.EnableHTTP2 = true
		s.StartTLS()
		// A spare handshake could outlive the test, and race with the next one's seeding.
		s.Client().Transport.(*http.Transport).MaxConnsPerHost = 1
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

// serverErrorLog receives the server's error log and fails the test on a
// superfluous WriteHeader call. It ignores panics and aborted connections.
type serverErrorLog struct{ testing.TB }

func (c serverErrorLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("superfluous")) {
		c.Errorf("%s", line)
	}
	return len(line), nil
}

// await returns the next value from c, or fails the test after 20 seconds.
func await[T any](t testing.TB, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(20 * time.Second):
		t.Fatal("timed out after 20s waiting on channel")
	}
	return v
}

// forEachProtocol runs test over HTTP/1 and HTTP/2.
func forEachProtocol(t *testing.T, test func(t *testing.T, http2 bool)) {
	t.Run("http1", func(t *testing.T) { test(t, false) })
	t.Run("http2", func(t *testing.T) { test(t, true) })
}

// answer is a fully read HTTP response.
type answer struct {
	status int
	header http.Header
	body   string
	hangUp bool // the server closes the connection
}

// send sends a JSON request, by default as user u1, and returns the response.
func send(t testing.TB, s *httptest.Server, method, path, body string, header ...string) answer {
	t.Helper()
	a, err := trySend(t.Context(), s, method, path, strings.NewReader(body), header...)
	if err != nil {
		t.Error(err) // not Fatal: send may run outside the test goroutine
	}
	return a
}

func trySend(ctx context.Context, s *httptest.Server, method, path string, body io.Reader, header ...string) (answer, error) {
	r, err := http.NewRequestWithContext(ctx, method, s.URL+path, body)
	if err != nil {
		return answer{}, err
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	if r.Header.Get("User") == "" {
		r.Header.Set("User", "u1")
	}
	r.Header.Set("Content-Type", "application/json")
	client := *s.Client()
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	res, err := client.Do(r)
	if err != nil {
		return answer{}, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return answer{res.StatusCode, res.Header, string(text), res.Close}, err
}

// wantProblem checks that a is a problem with the given status and name.
func wantProblem(t testing.TB, a answer, status int, name string) {
	t.Helper()
	var got struct {
		Type, Title, Detail string
		Status              int
	}
	if err := json.Unmarshal([]byte(a.body), &got); err != nil {
		t.Errorf("%d %q: %v", a.status, a.body, err)
	}
	if a.status != status || got.Status != status || got.Type != defaultDocs+"#"+name || got.Title == "" || got.Detail == "" {
		t.Errorf("%d %s, want %d and type …#%s", a.status, a.body, status, name)
	}
	wantType := "application/problem+json"
	if status < 400 { // the Accepted preset
		wantType = "application/json"
	}
	if kind := a.header.Get("Content-Type"); kind != wantType {
		t.Errorf("Content-Type %q, want %q", kind, wantType)
	}
	if link := a.header.Get("Link"); link != "<"+defaultDocs+"#"+name+`>; rel="describedby"` {
		t.Errorf("Link %q", link)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// request returns a JSON request from user u1 for calling a handler directly.
func request(method, path, body string) *http.Request {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("User", "u1")
	r.Header.Set("Content-Type", "application/json")
	return r
}

func record(h http.Handler, r *http.Request) answer {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return answer{status: w.Code, header: w.Header(), body: w.Body.String()}
}

// service is an order service wrapped in Idempotent, with a store that supports
// fault injection. In a synctest bubble it uses the fake clock.
type service struct {
	t       testing.TB
	store   *faultyStore
	guard   *idempotency.Guard
	handler http.Handler

	runs    atomic.Int64 // number of calls to create
	attempt atomic.Int64 // attempt number of the latest execution
	create  http.HandlerFunc
}

// created responds with status 201 and order o1.
func created(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Location", "/orders/o1")
	w.WriteHeader(http.StatusCreated)
	io.WriteString(w, `{"orderId":"o1"}`)
}

func newService(t testing.TB, cfg httpguard.IdempotentConfig, of idempotency.Config) *service {
	t.Helper()
	s := &service{t: t, create: created}
	c := clock.NewSkewed(1)
	s.store = newFaultyStore(memstore.New(c))
	s.guard, s.handler = s.instance(cfg, of, c)
	return s
}

// instance returns another instance of the service that shares its store and
// uses clock c.
func (s *service) instance(cfg httpguard.IdempotentConfig, of idempotency.Config, c clock.Clock) (*idempotency.Guard, http.Handler) {
	s.t.Helper()
	of.Clock = c
	guard := newGuard(s.t, s.store, of)
	return guard, idempotentOn(s.t, guard, cfg, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.runs.Add(1)
		if run := httpguard.RunOf(r.Context()); run != nil {
			s.attempt.Store(run.Attempt)
		}
		s.create(w, r)
	}))
}

// keyed returns a request from user u1 with the given idempotency key.
func keyed(key, body string) *http.Request {
	r := request("POST", "/orders", body)
	r.Header.Set("Idempotency-Key", key)
	return r
}

// post submits an order with key k1 and returns the response.
func (s *service) post() answer { return record(s.handler, keyed("k1", `{"skuId":1}`)) }

// claimAsCrashedOwner claims key k1 on behalf of a crashed process.
func (s *service) claimAsCrashedOwner(lease time.Duration) {
	s.t.Helper()
	r := keyed("k1", `{"skuId":1}`)
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		s.t.Fatal(err)
	}
	print, err := httpguard.Fingerprint(scheme, r, []byte(`{"skuId":1}`))
	if err != nil {
		s.t.Fatal(err)
	}
	claim, err := s.store.Store.Claim(context.Background(), idempotency.ClaimRequest{
		Key:         idempotency.Key{Operation: "POST /orders", Principal: "u1", Value: "k1"},
		Fingerprint: print, Owner: idempotency.NewToken(), Lease: lease, Retention: 24 * time.Hour, Holder: "dead",
	})
	if err != nil || claim.Outcome != idempotency.Created && claim.Outcome != idempotency.Takeover {
		s.t.Fatalf("claim: %v, %v", claim.Outcome, err)
	}
}

func happened(context.Context, idempotency.Record) (idempotency.Verdict, error) {
	return idempotency.Happened(httpguard.Response{
		Status: http.StatusCreated,
		Header: http.Header{"Content-Type": {"application/json"}, "Location": {"/orders/o1"}},
		Body:   []byte(`{"orderId":"o1"}`),
	}.Result()), nil
}

func didNotHappen(context.Context, idempotency.Record) (idempotency.Verdict, error) {
	return idempotency.DidNotHappen(), nil
}

// isOrder checks that a is the response written by created, and that it is
// marked as a replay exactly if replayed is set.
func isOrder(t testing.TB, a answer, replayed bool) {
	t.Helper()
	if a.status != http.StatusCreated || a.body != `{"orderId":"o1"}` || a.header.Get("Location") != "/orders/o1" ||
		a.header.Get("Content-Type") != "application/json" {
		t.Errorf("%d %v %s, want the order", a.status, a.header, a.body)
	}
	want := ""
	if replayed {
		want = "true"
	}
	if got := a.header.Get("Idempotent-Replayed"); got != want {
		t.Errorf("Idempotent-Replayed is %q, want %q", got, want)
	}
}

// recorded calls h and returns its response and panic value, if any.
func recorded(h http.Handler, r *http.Request) (a answer, panicked any) {
	w := httptest.NewRecorder()
	defer func() {
		panicked = recover()
		a = answer{status: w.Code, header: w.Header(), body: w.Body.String()}
	}()
	h.ServeHTTP(w, r)
	return a, nil
}

func problemName(a answer) string {
	_, name, _ := strings.Cut(a.body, "#")
	name, _, _ = strings.Cut(name, `"`)
	return fmt.Sprint(a.status, " ", name)
}

func down(s *service) { s.store.set(dead, "claim", "renew", "complete", "unknown", "abandon") }

// answers returns a handler that responds with status.
func answers(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { http.Error(w, "no", status) }
}

// postAndLoseLease posts an order whose handler blocks until another owner takes
// over the record and then calls end. It returns the response.
func postAndLoseLease(s *service, end func(w http.ResponseWriter)) answer {
	s.create = func(w http.ResponseWriter, r *http.Request) {
		s.store.set(dead, "renew")
		<-r.Context().Done()
		if cause := context.Cause(r.Context()); !errors.Is(cause, idempotency.ErrLeaseLost) {
			s.t.Errorf("got cancellation cause %v, want ErrLeaseLost", cause)
		}
		time.Sleep(15 * time.Second) // the context is canceled before the lease expires in the store
		s.claimAsCrashedOwner(time.Hour)
		end(w)
	}
	a := s.post()
	if again := s.post(); problemName(again) != "409 in-progress" && problemName(again) != "202 in-progress" {
		s.t.Errorf("retry after takeover: got %s, want in-progress", problemName(again))
	}
	return a
}

// A fault is a failure mode for store calls.
type fault uint8

const (
	noFault fault = iota
	dead          // the call fails without being applied
	lost          // the call is applied but returns an error
	silent        // the call is applied but blocks until its context is done
)

var errDied = errors.New("injected store failure")

// faultyStore is an in-memory store with fault injection.
type faultyStore struct {
	*memstore.Store
	mu     sync.Mutex // guards the fields below
	faults map[string]fault
	calls  map[string]int
	prints []fingerprint.Print // those of the latest claim
}

func newFaultyStore(s *memstore.Store) *faultyStore {
	return &faultyStore{Store: s, faults: map[string]fault{}, calls: map[string]int{}}
}

// set injects f into the named store calls.
func (s *faultyStore) set(f fault, calls ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, call := range calls {
		s.faults[call] = f
	}
}

// called returns how many times the named store call was made.
func (s *faultyStore) called(call string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[call]
}

func through[T any](ctx context.Context, s *faultyStore, call string, carryOut func() (T, error)) (answer T, err error) {
	s.mu.Lock()
	f := s.faults[call]
	s.calls[call]++
	s.mu.Unlock()
	if f == dead {
		return answer, errDied
	}
	carried, err := carryOut()
	switch f {
	case lost:
		return answer, errDied
	case silent:
		<-ctx.Done()
		return answer, ctx.Err()
	}
	return carried, err
}

func (s *faultyStore) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	s.mu.Lock()
	s.prints = append([]fingerprint.Print{r.Fingerprint}, r.Alternates...)
	s.mu.Unlock()
	return through(ctx, s, "claim", func() (idempotency.Claim, error) { return s.Store.Claim(ctx, r) })
}

func (s *faultyStore) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	return through(ctx, s, "complete", func() (idempotency.Completion, error) { return s.Store.Complete(ctx, r) })
}

func (s *faultyStore) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	_, err := through(ctx, s, "renew", func() (struct{}, error) { return struct{}{}, s.Store.Renew(ctx, r) })
	return err
}

func (s *faultyStore) MarkUnknown(ctx context.Context, r idempotency.UnknownRequest) error {
	_, err := through(ctx, s, "unknown", func() (struct{}, error) { return struct{}{}, s.Store.MarkUnknown(ctx, r) })
	return err
}

func (s *faultyStore) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	_, err := through(ctx, s, "abandon", func() (struct{}, error) { return struct{}{}, s.Store.Abandon(ctx, r) })
	return err
}

func newGuard(t testing.TB, store idempotency.Store, cfg idempotency.Config) *idempotency.Guard {
	t.Helper()
	guard, err := idempotency.New(store, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return guard
}

// idempotentOn wraps next in the Idempotent middleware. Principal defaults to userHeader.
func idempotentOn(t testing.TB, guard *idempotency.Guard, cfg httpguard.IdempotentConfig, next http.Handler) http.Handler {
	t.Helper()
	if cfg.Principal == nil {
		cfg.Principal = userHeader
	}
	wrap, err := httpguard.Idempotent(guard, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return wrap(next)
}

func submitOnceOn(t testing.TB, lock httpguard.Locker, cfg httpguard.SubmitConfig, next http.Handler) http.Handler {
	t.Helper()
	if cfg.Principal == nil {
		cfg.Principal = userHeader
	}
	wrap, err := httpguard.SubmitOnce(lock, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return wrap(next)
}

// order is a handler that signals on begun and then blocks on end.
type order struct {
	begun, end chan struct{}
	runs       atomic.Int64
}

func (o *order) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.runs.Add(1)
	o.begun <- struct{}{}
	<-o.end
	w.WriteHeader(http.StatusCreated)
	io.WriteString(w, `{"orderId":"o1"}`)
}

func newOrder() *order { return &order{begun: make(chan struct{}, 100), end: make(chan struct{})} }

// slow returns a handler that sleeps for d.
func slow(d time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { time.Sleep(d) })
}

// status posts a fixed order to h and returns the status code.
func status(h http.Handler) int { return record(h, request("POST", "/orders", "{}")).status }

// memoryLock is an in-memory Locker with fault injection.
type memoryLock struct {
	*memoryState
	ttl time.Duration
}

type memoryState struct {
	mu    sync.Mutex // guards held and fails
	held  map[string]*memoryLease
	fails error // if non-nil, returned by TryAcquire

	released chan string   // if non-nil, receives each released key
	hold     chan struct{} // if non-nil, Release blocks until it is closed
}

type memoryLease struct {
	lock  *memoryState
	key   string
	until time.Time
	kept  bool
}

func newMemoryLock() *memoryLock {
	return &memoryLock{memoryState: &memoryState{held: map[string]*memoryLease{}}}
}

func (m *memoryLock) WithTTL(ttl time.Duration) (httpguard.Locker, error) {
	if ttl > time.Minute {
		return nil, fmt.Errorf("%w: ttl %v: want at most a minute", redlock.ErrInvalid, ttl)
	}
	return &memoryLock{m.memoryState, ttl}, nil
}

func (m *memoryLock) TryAcquire(ctx context.Context, key string) (httpguard.Lease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if m.fails != nil {
		return nil, m.fails
	}
	if m.left(key) > 0 {
		return nil, fmt.Errorf("acquire %q: %w", key, redlock.ErrHeld)
	}
	lease := &memoryLease{lock: m.memoryState, key: key, until: time.Now().Add(m.ttl)}
	m.held[key] = lease
	return lease, nil
}

func (m *memoryLock) Remaining(_ context.Context, key string) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.left(key)
}

// left returns the remaining lease time for key. The caller must hold m.mu.
func (m *memoryState) left(key string) time.Duration {
	lease := m.held[key]
	switch {
	case lease == nil:
		return 0
	case lease.kept:
		return time.Until(lease.until.Add(time.Hour))
	}
	return time.Until(lease.until)
}

// keys returns the held keys.
func (m *memoryState) keys() (keys []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key := range m.held {
		keys = append(keys, key)
	}
	return keys
}

func (l *memoryLease) KeepAlive() {
	l.lock.mu.Lock()
	defer l.lock.mu.Unlock()
	l.kept = true
}

func (l *memoryLease) Release(ctx context.Context) error {
	if l.lock.hold != nil {
		<-l.lock.hold
	}
	l.lock.mu.Lock()
	if l.lock.held[l.key] == l {
		delete(l.lock.held, l.key)
	}
	l.lock.mu.Unlock()
	if l.lock.released != nil {
		l.lock.released <- l.key
	}
	return ctx.Err()
}

// newMemoryNodes returns three in-memory nodes.
func newMemoryNodes() []*nodetest.Node {
	return []*nodetest.Node{nodetest.New("n1"), nodetest.New("n2"), nodetest.New("n3")}
}

// lockerOn returns a Locker for nodes that is closed when the test ends.
func lockerOn(t *testing.T, nodes []*nodetest.Node, trace *redlock.Trace) *redlock.Locker {
	t.Helper()
	var all []redlock.Node
	for _, n := range nodes {
		all = append(all, n)
	}
	locker, err := redlock.New(all, redlock.Config{Clock: clock.NewSkewed(1), Trace: trace})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := locker.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return locker
}

// encodedBody is a request body with its Content-Type and Content-Encoding.
type encodedBody struct{ contentType, encoding, body string }

func (p encodedBody) request(target string) *http.Request {
	r := httptest.NewRequest("POST", target, strings.NewReader(p.body))
	for name, value := range map[string]string{"User": "u1", "Content-Type": p.contentType, "Content-Encoding": p.encoding} {
		if value != "" {
			r.Header.Set(name, value)
		}
	}
	return r
}

func compress(t testing.TB, w interface {
	io.WriteCloser
	Reset(io.Writer)
}, text string) string {
	t.Helper()
	var b bytes.Buffer
	w.Reset(&b)
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func gzipped(t testing.TB, text string, level int) string {
	t.Helper()
	w, err := gzip.NewWriterLevel(nil, level)
	if err != nil {
		t.Fatal(err)
	}
	w.Name = fmt.Sprint("level ", level) // vary the gzip header, as file names and timestamps do
	return compress(t, w, text)
}

func deflated(t testing.TB, text string) (wrapped, bare string) {
	t.Helper()
	w, err := flate.NewWriter(nil, 9)
	if err != nil {
		t.Fatal(err)
	}
	return compress(t, zlib.NewWriter(nil), text), compress(t, w, text)
}

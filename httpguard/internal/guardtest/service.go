package guardtest

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

// Service is an order service wrapped in Idempotent, with a store that supports
// fault injection. In a synctest bubble it uses the fake clock.
type Service struct {
	T       testing.TB
	Store   *FaultyStore
	Guard   *idempotency.Guard
	Handler http.Handler

	Runs    atomic.Int64 // number of calls to create
	Attempt atomic.Int64 // attempt number of the latest execution
	Create  http.HandlerFunc
}

func NewService(t testing.TB, cfg httpguard.IdempotentConfig, of idempotency.Config) *Service {
	t.Helper()
	s := &Service{T: t, Create: Created}
	c := clock.NewSkewed(1)
	s.Store = newFaultyStore(memstore.New(c))
	s.Guard, s.Handler = s.Instance(cfg, of, c)
	return s
}

// Instance returns another instance of the service that shares its store and
// uses clock c.
func (s *Service) Instance(cfg httpguard.IdempotentConfig, of idempotency.Config, c clock.Clock) (*idempotency.Guard, http.Handler) {
	s.T.Helper()
	of.Clock = c
	guard := NewGuard(s.T, s.Store, of)
	return guard, IdempotentOn(s.T, guard, cfg, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.Runs.Add(1)
		if run := httpguard.RunOf(r.Context()); run != nil {
			s.Attempt.Store(run.Attempt)
		}
		s.Create(w, r)
	}))
}

// Post submits an order with key k1 and returns the response.
func (s *Service) Post() Answer { return Record(s.Handler, Keyed("k1", `{"skuId":1}`)) }

// ClaimAsCrashedOwner claims key k1 on behalf of a crashed process.
func (s *Service) ClaimAsCrashedOwner(lease time.Duration) {
	s.T.Helper()
	r := Keyed("k1", `{"skuId":1}`)
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		s.T.Fatal(err)
	}
	print, err := httpguard.Fingerprint(scheme, r, []byte(`{"skuId":1}`))
	if err != nil {
		s.T.Fatal(err)
	}
	claim, err := s.Store.Store.Claim(context.Background(), idempotency.ClaimRequest{
		Key:         idempotency.Key{Operation: "POST /orders", Principal: "u1", Value: "k1"},
		Fingerprint: print, Owner: idempotency.NewToken(), Lease: lease, Retention: 24 * time.Hour, Holder: "dead",
	})
	owned := claim.Outcome == idempotency.Created || claim.Outcome == idempotency.Takeover
	if err != nil || !owned {
		s.T.Fatalf("claim: %v, %v", claim.Outcome, err)
	}
}

func Happened(context.Context, idempotency.Record) (idempotency.Verdict, error) {
	return idempotency.Happened(httpguard.Response{
		Status: http.StatusCreated,
		Header: http.Header{"Content-Type": {"application/json"}, "Location": {"/orders/o1"}},
		Body:   []byte(`{"orderId":"o1"}`),
	}.Result()), nil
}

func DidNotHappen(context.Context, idempotency.Record) (idempotency.Verdict, error) {
	return idempotency.DidNotHappen(), nil
}

func Down(s *Service) { s.Store.Set(Dead, "claim", "renew", "complete", "unknown", "abandon") }

// PostAndLoseLease posts an order whose handler blocks until another owner takes
// over the record and then calls end. It returns the response.
func PostAndLoseLease(s *Service, end func(w http.ResponseWriter)) Answer {
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		s.Store.Set(Dead, "renew")
		<-r.Context().Done()
		if cause := context.Cause(r.Context()); !errors.Is(cause, idempotency.ErrLeaseLost) {
			s.T.Errorf("got cancellation cause %v, want ErrLeaseLost", cause)
		}
		time.Sleep(15 * time.Second) // the context is canceled before the lease expires in the store
		s.ClaimAsCrashedOwner(time.Hour)
		end(w)
	}
	a := s.Post()
	if again := s.Post(); ProblemName(again) != "409 in-progress" && ProblemName(again) != "202 in-progress" {
		s.T.Errorf("retry after takeover: got %s, want in-progress", ProblemName(again))
	}
	return a
}

func (s *Service) StartPost() <-chan Answer {
	return StartRequest(s.Handler, Keyed("k1", `{"skuId":1}`))
}

// FirstRunEnds makes the first execution call end after d. Later ones succeed at once.
func (s *Service) FirstRunEnds(d time.Duration, end http.HandlerFunc) {
	s.Create = func(w http.ResponseWriter, r *http.Request) {
		if s.Runs.Load() > 1 {
			Created(w, r)
			return
		}
		time.Sleep(d)
		end(w, r)
	}
}

func (s *Service) WantRuns(want int64) {
	s.T.Helper()
	if got := s.Runs.Load(); got != want {
		s.T.Errorf("the handler ran %d times, want %d", got, want)
	}
}

// PostTo posts to target with key k1, through the mounts of s.
func (s *Service) PostTo(target string) Answer {
	r := Request("POST", target, "{}")
	r.Header.Set("Idempotency-Key", "k1")
	return Record(Mounted(s.Handler), r)
}

// A Fault is a failure mode for store calls.
type Fault uint8

const (
	NoFault Fault = iota
	Dead          // the call fails without being applied
	Lost          // the call is applied but returns an error
	Silent        // the call is applied but blocks until its context is done
)

var ErrDied = errors.New("injected store failure")

// FaultyStore is an in-memory store with fault injection.
type FaultyStore struct {
	*memstore.Store
	Mu     sync.Mutex // guards the fields below
	faults map[string]Fault
	calls  map[string]int
	Prints []fingerprint.Print // those of the latest claim
}

func newFaultyStore(s *memstore.Store) *FaultyStore {
	return &FaultyStore{Store: s, faults: map[string]Fault{}, calls: map[string]int{}}
}

// Set injects f into the named store calls.
func (s *FaultyStore) Set(f Fault, calls ...string) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for _, call := range calls {
		s.faults[call] = f
	}
}

// Called returns how many times the named store call was made.
func (s *FaultyStore) Called(call string) int {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.calls[call]
}

func (s *FaultyStore) TotalCalls() (n int) {
	for _, call := range []string{"claim", "renew", "complete", "unknown", "abandon"} {
		n += s.Called(call)
	}
	return n
}

func through[T any](ctx context.Context, s *FaultyStore, call string, carryOut func() (T, error)) (answer T, err error) {
	s.Mu.Lock()
	f := s.faults[call]
	s.calls[call]++
	s.Mu.Unlock()
	if f == Dead {
		return answer, ErrDied
	}
	carried, err := carryOut()
	switch f {
	case Lost:
		return answer, ErrDied
	case Silent:
		<-ctx.Done()
		return answer, ctx.Err()
	}
	return carried, err
}

func (s *FaultyStore) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	s.Mu.Lock()
	s.Prints = append([]fingerprint.Print{r.Fingerprint}, r.Alternates...)
	s.Mu.Unlock()
	return through(ctx, s, "claim", func() (idempotency.Claim, error) { return s.Store.Claim(ctx, r) })
}

func (s *FaultyStore) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	return through(ctx, s, "complete", func() (idempotency.Completion, error) { return s.Store.Complete(ctx, r) })
}

func (s *FaultyStore) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	_, err := through(ctx, s, "renew", func() (struct{}, error) { return struct{}{}, s.Store.Renew(ctx, r) })
	return err
}

func (s *FaultyStore) MarkUnknown(ctx context.Context, r idempotency.UnknownRequest) error {
	_, err := through(ctx, s, "unknown", func() (struct{}, error) { return struct{}{}, s.Store.MarkUnknown(ctx, r) })
	return err
}

func (s *FaultyStore) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	_, err := through(ctx, s, "abandon", func() (struct{}, error) { return struct{}{}, s.Store.Abandon(ctx, r) })
	return err
}

package scene

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
)

// A Request is the full history of the idempotency demo. Each query replays it
// from the start, so no state is kept between queries.
type Request struct {
	Steps []Step `json:"steps"` // in order; at most 60
}

// A Step sends a request, advances the clock or creates an initial record.
type Step struct {
	Do      string  `json:"do"`                // "send", "wait", or the state of an initial record: "running", "died" or "unknown"
	User    string  `json:"user,omitempty"`    // user ID, for "send"
	Body    string  `json:"body,omitempty"`    // for "send": "one" or "two" (the quantity), or "turned" ("one" written differently)
	Seconds float64 `json:"seconds,omitempty"` // duration, for "wait"
}

// bodies maps Step.Body values to request bodies.
var bodies = map[string]string{
	"one":    `{"productId":42,"quantity":1}`,
	"turned": `{"quantity":1.0, "productId":42}`,
	"two":    `{"productId":42,"quantity":2}`,
}

// A Reply is the result of replaying a [Request].
type Reply struct {
	Exchanges []Exchange `json:"exchanges"` // one per "send" step
	Records   []Record   `json:"records"`   // final contents of the store
	Runs      int        `json:"runs"`      // number of handler executions
}

// An Exchange is an HTTP request and its response.
type Exchange struct {
	Step
	Sent    string `json:"sent"`    // request body
	Store   string `json:"store"`   // outcome of claiming the idempotency key
	Ran     bool   `json:"ran"`     // whether the handler ran
	Status  int    `json:"status"`  // status code with [httpguard.Accepted]
	Draft   int    `json:"draft"`   // status code with [httpguard.Draft]
	Headers string `json:"headers"` // selected response headers, one per line
	Answer  string `json:"answer"`  // response body, or the title of a problem
}

// A Record is an idempotency record formatted for display.
type Record struct {
	Key         string `json:"key"`         // storage key
	Fingerprint string `json:"fingerprint"` // abbreviated request fingerprint
	State       string `json:"state"`       // name of the record's state
	Attempt     int64  `json:"attempt"`     // attempt number, starting at 1
	Lease       string `json:"lease"`       // remaining lease time; empty if none
	Kept        string `json:"kept"`        // remaining retention time
}

const mostSteps = 60

// FirstRequests returns the requests that the page shows when it loads.
func FirstRequests() Request {
	return Request{[]Step{
		{Do: "send", User: "u1001", Body: "one"}, {Do: "send", User: "u1001", Body: "turned"},
		{Do: "send", User: "u1001", Body: "two"}, {Do: "send", User: "u1002", Body: "one"},
	}}
}

func (r *Request) answer() Answer {
	if len(r.Steps) > mostSteps {
		return Answer{Wrong: &WrongError{"steps", fmt.Sprintf("at most %d requests and waits; to reset, change \"Start with\"", mostSteps)}}
	}
	accepted, draft := newOrderService(httpguard.Accepted), newOrderService(httpguard.Draft)
	reply := &Reply{Exchanges: []Exchange{}}
	for _, s := range r.Steps {
		if s.Do == "send" && (bodies[s.Body] == "" || s.User == "" || len(s.User) > 64) {
			return Answer{Wrong: &WrongError{"steps", "a user, and a body: one, turned or two"}}
		}
		e, ok := accepted.do(s)
		d, _ := draft.do(s)
		if !ok {
			return Answer{Wrong: &WrongError{"steps", "send, wait, running, died or unknown"}}
		}
		if e != nil {
			e.Draft = d.Status
			reply.Exchanges = append(reply.Exchanges, *e)
		}
	}
	reply.Records, reply.Runs = accepted.records(), accepted.runs
	return Answer{Keys: reply}
}

// An orderService is a minimal order service: the real idempotency middleware with an
// in-memory store and a fake clock.
type orderService struct {
	http.Handler
	store *memstore.Store
	clock clock.Clock
	now   time.Time // current time of the fake clock
	runs  int
	claim idempotency.ClaimEvent // most recent claim
}

func newOrderService(statuses httpguard.Statuses) *orderService {
	c := &orderService{now: time.Now()}
	c.clock = clock.NewSkewedOn(func() time.Time { return c.now }, 1)
	c.store = memstore.New(c.clock)
	guard, err := idempotency.New(c.store, idempotency.Config{
		Clock: c.clock, Holder: "instance a",
		Reconciler: func(context.Context, idempotency.Record) (idempotency.Verdict, error) {
			return idempotency.DidNotHappen(), nil // in this demo, interrupted requests never placed an order
		},
		Trace: &idempotency.Trace{Claimed: func(e idempotency.ClaimEvent) { c.claim = e }},
	})
	if err != nil {
		panic(err) // unreachable: the configuration is fixed
	}
	once, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
		Principal: func(r *http.Request) string { return r.Header.Get("X-User") },
		Operation: func(*http.Request) string { return "orders" },
		StatusURL: func(_ *http.Request, k idempotency.Key) string { return "/orders?key=" + k.Value },
		Statuses:  statuses,
	})
	if err != nil {
		panic(err)
	}
	c.Handler = once(http.HandlerFunc(c.place))
	return c
}

// place is the order handler that the middleware protects.
func (c *orderService) place(w http.ResponseWriter, _ *http.Request) {
	c.runs++
	id := fmt.Sprintf("o%d", 1000+c.runs)
	w.Header().Set("Location", "/orders/"+id)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusCreated)
	fmt.Fprintf(w, `{"orderId":"%s","status":"CREATED"}`, id)
}

// do runs a step and reports whether it was valid. The Exchange is nil unless
// the step sends a request.
func (c *orderService) do(s Step) (*Exchange, bool) {
	switch s.Do {
	case "send":
		return c.send(s), true
	case "wait":
		c.now = c.now.Add(time.Duration(min(max(s.Seconds, 0), 1e6) * float64(time.Second)))
		return nil, true
	case "running", "died", "unknown":
		return nil, c.interrupted(s.Do)
	}
	return nil, false
}

func (c *orderService) send(s Step) *Exchange {
	r, err := http.NewRequest(http.MethodPost, "http://shop/orders", strings.NewReader(bodies[s.Body]))
	if err != nil {
		panic(err)
	}
	r.Header.Set("X-User", s.User)
	r.Header.Set("Idempotency-Key", "req-001")
	r.Header.Set("Content-Type", "application/json")
	runs := c.runs
	w := &answerWriter{header: http.Header{}}
	c.ServeHTTP(w, r)
	return &Exchange{
		Step: s, Sent: bodies[s.Body], Store: fmt.Sprintf("%d %v", c.claim.Outcome, c.claim.Outcome), Ran: c.runs > runs,
		Status: w.status, Headers: w.headers(), Answer: w.words(),
	}
}

// interrupted creates the record of a request that is in progress, has crashed
// or has an unknown outcome. It makes the same store calls as a real execution.
func (c *orderService) interrupted(how string) bool {
	ctx, owner := context.Background(), idempotency.NewToken()
	twin := newOrderService(httpguard.Accepted) // used only to obtain the middleware's fingerprint
	twin.send(Step{User: "u1001", Body: "one"})
	for r := range twin.store.List(ctx, idempotency.Filter{}) {
		const lease, day = 15 * time.Second, 24 * time.Hour
		_, err := c.store.Claim(ctx, idempotency.ClaimRequest{
			Key: r.Key, Fingerprint: r.Fingerprint, Owner: owner, Lease: lease, Retention: day, Holder: "instance b",
		})
		switch {
		case how == "died":
			c.now = c.now.Add(lease + time.Second)
		case how == "unknown" && err == nil:
			err = c.store.MarkUnknown(ctx, idempotency.UnknownRequest{Key: r.Key, Owner: owner, Reason: "no response", Pause: 2 * lease, Retention: day})
		}
		if err != nil {
			panic(err) // unreachable: the store is in memory and the request is valid
		}
	}
	return true
}

func (c *orderService) records() []Record {
	records, now := []Record{}, c.clock.Now().Wall()
	for r, err := range c.store.List(context.Background(), idempotency.Filter{}) {
		if err != nil {
			break // List fails only if its context is canceled
		}
		record := Record{
			Key: "idem:" + r.Key.String(), Fingerprint: fmt.Sprintf("%.15s\u2026", r.Fingerprint), State: r.State.String(), Attempt: r.Attempt,
			Kept: roughly(r.ExpiresAt.Sub(now)),
		}
		if left := r.LeaseUntil.Sub(now); left > 0 {
			record.Lease = roughly(left)
		}
		records = append(records, record)
	}
	slices.SortFunc(records, func(a, b Record) int { return strings.Compare(a.Key, b.Key) })
	return records
}

func roughly(d time.Duration) string {
	switch {
	case d > 2*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	default:
		return fmt.Sprintf("%.0f s", d.Seconds())
	}
}

// An answerWriter records an HTTP response.
type answerWriter struct {
	header http.Header
	status int
	bytes.Buffer
}

func (w *answerWriter) Header() http.Header { return w.header }

func (w *answerWriter) WriteHeader(status int) {
	if w.status == 0 {
		w.status = status
	}
}

func (w *answerWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.Buffer.Write(b)
}

// headers formats the response headers that the demo displays.
func (w *answerWriter) headers() string {
	var lines []string
	for _, name := range []string{"Idempotent-Replayed", "Location", "Retry-After"} {
		if value := w.header.Get(name); value != "" {
			lines = append(lines, name+": "+value)
		}
	}
	return strings.Join(lines, "\n")
}

// words returns the title of a problem response, or the body of any other
// response.
func (w *answerWriter) words() string {
	var problem struct{ Title string }
	if json.Unmarshal(w.Bytes(), &problem) == nil && problem.Title != "" {
		return problem.Title
	}
	return w.String()
}

package stack

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

const (
	products         = 100
	workers          = 32
	distinctRequests = 10_000
	duplicates       = 12 // copies of a request, sent to all instances
)

// A requestKind is a method, with or without an idempotency key.
type requestKind struct {
	method string
	keyed  bool
}

var kinds = []requestKind{
	{"POST", false}, {"POST", true}, {"PUT", false}, {"PUT", true},
	{"PATCH", false}, {"PATCH", true}, {"DELETE", false}, {"DELETE", true},
}

// isRecorded reports whether Idempotent, rather than SubmitOnce, guards k.
func (k requestKind) isRecorded() bool { return k.method == "POST" || k.method == "PATCH" }

// A response is the result of a request.
type response struct {
	status   int
	replayed bool
	detail   string // the body, or the error if status is 0
}

// order sends a request to instance n modulo 3. name is its body and its key.
func (d *deployment) order(n int, kind requestKind, query, name string) response {
	r, err := http.NewRequest(kind.method, d.instances[n%len(d.instances)].url+"/orders?"+query, strings.NewReader(strconv.Quote(name)))
	if err != nil {
		return response{detail: err.Error()}
	}
	r.Header.Set("User", "u1")
	r.Header.Set("Content-Type", "application/json")
	if kind.keyed {
		r.Header.Set("Idempotency-Key", name)
	}
	resp, err := d.client.Do(r)
	if err != nil {
		return response{detail: err.Error()}
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return response{resp.StatusCode, resp.Header.Get("Idempotent-Replayed") == "true", string(body)}
}

// orderDistinct sends n different requests of all kinds, which must all succeed.
func (d *deployment) orderDistinct(t *testing.T, prefix string, n int) {
	t.Helper()
	g, ctx := errgroup.WithContext(t.Context())
	g.SetLimit(workers)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		g.Go(func() error {
			kind := kinds[i%len(kinds)]
			order := func() response { return d.order(i, kind, fmt.Sprint("product=", i%products), fmt.Sprint(prefix, i)) }
			got := order()
			for retries := 0; retries < 10 && strings.Contains(got.detail, "#guard-unavailable"); retries++ {
				time.Sleep(time.Second) // as Retry-After asks
				got = order()
			}
			if got.status != http.StatusCreated {
				return fmt.Errorf("request %d, %+v: got %+v", i, kind, got)
			}
			return nil
		})
	}
	must(t, g.Wait())
}

func TestRecommendedStack(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	d := deploy(t)
	for _, kind := range kinds {
		t.Run(fmt.Sprintf("duplicates of %s run once, keyed=%t", kind.method, kind.keyed), func(t *testing.T) {
			testDuplicatesRunOnce(t, d, kind)
		})
	}
	t.Run("distinct requests leave no keys", func(t *testing.T) { testDistinctRequestsLeaveNoKeys(t, d) })
	t.Run("metrics describe every layer", func(t *testing.T) { testMetricsDescribeEveryLayer(t, d) })
	t.Run("shutdown finishes requests", func(t *testing.T) { testShutdownFinishesRequests(t, d) })
}

func testDuplicatesRunOnce(t *testing.T, d *deployment, kind requestKind) {
	name := fmt.Sprintf("duplicate-%s-%t", kind.method, kind.keyed)
	responses := make(chan response, duplicates)
	for n := range duplicates {
		go func() { responses <- d.order(n, kind, "product=0&wait", name) }()
	}
	// SubmitOnce rejects the copies at once, but behind Idempotent they wait for the original.
	want := map[response]int{{status: http.StatusCreated}: 1}
	if kind.isRecorded() {
		want[response{status: http.StatusCreated, replayed: true}] = duplicates - 1
	} else {
		want[response{status: http.StatusTooManyRequests}] = duplicates - 1
	}
	got := map[response]int{}
	for answered := 0; answered < duplicates; {
		select {
		case open := <-d.waiting:
			time.AfterFunc(300*time.Millisecond, func() { close(open) }) // a slow handler
		case r := <-responses:
			got[response{status: r.status, replayed: r.replayed}]++
			answered++
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got responses %+v, want %+v", got, want)
	}
	if n := d.countOrders(t, strconv.Quote(name)); n != 1 {
		t.Errorf("got %d orders, want 1", n)
	}
}

// lastingKeys is the number of keys on each node once every product
// has been locked there.
// lastingKeys counts the keys that stay on each node: a fence counter per product, and the marker.
var lastingKeys = [3]int64{products + 1, products + 1, products + 1}

func testDistinctRequestsLeaveNoKeys(t *testing.T, d *deployment) {
	// A lease needs only two nodes, so one round may not reach the third.
	before, round := [3]int64{}, 0
	for ; before != lastingKeys && round < 20; round++ {
		d.orderDistinct(t, fmt.Sprint("warm-up-", round, "-"), products)
		poll.UntilWithBackoff(t, "all locks are released", func() bool { return d.hasOnlyLastingKeys(t) })
		before = d.keyCounts(t)
	}
	d.orderDistinct(t, "distinct-", distinctRequests)
	poll.UntilWithBackoff(t, "all locks are released", func() bool { return d.hasOnlyLastingKeys(t) })
	if after := d.keyCounts(t); after != before || after != lastingKeys {
		t.Errorf("the nodes had %v keys before and %v after, want %v", before, after, lastingKeys)
	}
	if n := d.countOrders(t, `"distinct-%`); n != distinctRequests {
		t.Errorf("got %d orders, want %d", n, distinctRequests)
	}
}

// hasOnlyLastingKeys reports whether the nodes hold only fence counters.
func (d *deployment) hasOnlyLastingKeys(t *testing.T) bool {
	for _, node := range d.nodes {
		keys, err := node.Keys(t.Context(), "*").Result()
		must(t, err)
		for _, key := range keys {
			if !strings.Contains(key, ":fence") && key != "quorumlock:marker" {
				return false
			}
		}
	}
	return true
}

func testMetricsDescribeEveryLayer(t *testing.T, d *deployment) {
	var all string
	for _, in := range d.instances {
		_, page := d.get(t, in.url+"/metrics")
		all += page
	}
	orders, copies := d.countOrders(t, "%"), duplicates-1
	var records int
	must(t, d.db.QueryRowContext(t.Context(), "SELECT count(*) FROM idempotency_record").Scan(&records))
	sum := func(series string) (total int) {
		for _, match := range regexp.MustCompile(`(?m)^`+series+`.* (\S+)$`).FindAllStringSubmatch(all, -1) {
			value, err := strconv.ParseFloat(match[1], 64)
			must(t, err)
			total += int(value)
		}
		return total
	}
	// A stall of the machine can make SubmitOnce answer a few requests with 503.
	if unavailable := sum(`quorumlock_submit_decisions_total{.*decision="unavailable"`); unavailable > distinctRequests/100 {
		t.Errorf("%d requests found the lock unavailable", unavailable)
	}
	for series, want := range map[string]int{
		`quorumlock_submit_decisions_total{.*decision="admitted"`:                 orders - records,
		`quorumlock_submit_decisions_total{.*decision="bypassed"`:                 0,
		`quorumlock_submit_decisions_total{.*decision="refused"`:                  4 * copies,
		`quorumlock_idempotency_claims_total{.*outcome="created".* /orders"`:      records,
		`quorumlock_idempotency_claims_total{.*outcome="replay".* /orders"`:       4 * copies,
		`quorumlock_fence_checks_total{quorumlock_resource="stock"`:               orders,
		`quorumlock_lock_hold_duration_seconds_count{quorumlock_resource="stock"`: orders,
		`quorumlock_lock_node_voting`:                                             len(d.instances) * len(d.nodes),
	} {
		if got := sum(series); got != want {
			t.Errorf("%s: got %d, want %d", series, got, want)
		}
	}
}

func testShutdownFinishesRequests(t *testing.T, d *deployment) {
	responses := make(chan response, len(d.instances))
	var running []chan struct{}
	for n, in := range d.instances {
		go func() { responses <- d.order(n, kinds[1+n], "product=0&wait", fmt.Sprint("shutdown-", n)) }()
		select {
		case open := <-d.waiting:
			running = append(running, open)
		case got := <-responses:
			t.Fatalf("the handler did not run: %+v", got)
		}
		must(t, in.process.OS().Signal(syscall.SIGTERM))
	}
	for _, open := range running {
		close(open)
		if got := <-responses; got.status != http.StatusCreated {
			t.Errorf("got %+v, want status 201", got)
		}
	}
	for _, in := range d.instances {
		must(t, in.process.Wait())
	}
	if counts := d.keyCounts(t); counts != lastingKeys {
		t.Errorf("the nodes have %v keys, want %v", counts, lastingKeys)
	}
}

func TestServiceUsesSetupFromManual(t *testing.T) {
	function := regexp.MustCompile(`(?ms)^func (protect|rejectDuplicates)\(.*?^}`)
	read := func(name string) string {
		text, err := os.ReadFile(name)
		must(t, err)
		return strings.Join(function.FindAllString(string(text), -1), "\n")
	}
	want := strings.NewReplacer(
		"idempotency.Reconciler)", "idempotency.Reconciler, t *telemetry.Telemetry)",
		"tracelog.Idempotency(slog.Default())", "t.Idempotency(), StoreTimeout: 10 * time.Second, Lease: time.Minute",
		"10 * time.Second", "time.Minute",
		"string) (", "string, t *telemetry.Telemetry) (",
		"{Principal: user}", "{Principal: user, Window: true, Decided: t.Submitted}",
	).Replace(read("../../../docs/stores.md"))
	if got := read("service_test.go"); got != want || got == "" {
		t.Errorf("the recipes differ from the manual; want:\n%s", want)
	}
}

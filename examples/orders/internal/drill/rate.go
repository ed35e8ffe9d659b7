package drill

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

const (
	rateOrders  = 10_000
	rateClients = 64
)

// rate benchmarks 10,000 distinct orders on three instances, first across 100
// products and then for a single contended product.
func rate(s *stage) {
	s.flags = append(s.flags, "-lock-ttl", "3s", "-lease", "15s")
	nodes := "embedded Redis (timings are not representative)"
	if _, err := redisproc.Find(); err == nil {
		nodes = "redis-server"
		var urls []string
		for range 4 {
			server, err := redisproc.Start(s.ctx, redisproc.Options{})
			must(err)
			defer server.Close()
			urls = append(urls, "redis://"+server.Addr())
		}
		locks := strings.Join(urls[:3], ",")
		must(local.SkipQuarantine(s.ctx, locks))
		s.flags = append(s.flags, "-locks", locks, "-records", urls[3])
	}
	s.logf("%d orders from %d clients on 3 instances; %s", rateOrders, rateClients, nodes)
	product := int64(0)
	for _, products := range []int{100, 1} {
		for _, without := range []string{"", "guard,key,lock,fence"} {
			for n := range products {
				s.stock(product+int64(n)+1, rateOrders)
			}
			name := "all layers"
			if without != "" {
				name = "constraints only"
			}
			first := len(s.instances)
			s.start("-without", without)
			s.start("-without", without)
			s.start("-without", without)
			s.logf("%d products, %-21s %s", products, name+":", s.measure(s.instances[first:], product, products))
			s.end()
			s.instances = s.instances[:0]
			product += int64(products)
		}
	}
	if n := s.orders(); n != 4*rateOrders {
		failf("%d orders, want %d", n, 4*rateOrders)
	}
	found, err := s.violations()
	must(err)
	if len(found) > 0 {
		failf("invariant violations: %v", found)
	}
}

// measure places the orders and returns a summary of throughput and latency.
// Latency includes retries.
func (s *stage) measure(among []*local.Instance, after int64, products int) string {
	// The first order opens the connections, and is not measured.
	s.orderUntilFinal(among, "first", fmt.Sprint(after), fmt.Sprintf(`{"productId":%d,"quantity":1}`, after+1))
	transport := &http.Transport{MaxIdleConnsPerHost: rateClients}
	defer transport.CloseIdleConnections()
	hurried := &http.Client{Timeout: stepTimeout, Transport: transport}
	took := make([]time.Duration, rateOrders-1)
	var next atomic.Int64
	var mu sync.Mutex // guards again
	var again []response
	began := time.Now()
	place := func(n int64) {
		asked := time.Now()
		body := fmt.Sprintf(`{"productId":%d,"quantity":1}`, after+1+n%int64(products))
		for try := 0; ; try++ {
			r, err := http.NewRequestWithContext(s.ctx, "POST", "http://"+among[(int(n)+try)%len(among)].Addr+"/orders", strings.NewReader(body))
			must(err)
			r.Header = http.Header{"X-User": {fmt.Sprint("u", n)}, "Idempotency-Key": {fmt.Sprint(after)}, "Content-Type": {"application/json"}}
			why := response{}
			res, err := hurried.Do(r)
			why.err = err
			if err == nil {
				io.Copy(io.Discard, res.Body)
				res.Body.Close()
				why.status, why.header = res.StatusCode, res.Header
			}
			if why.status == http.StatusCreated {
				break
			}
			mu.Lock()
			again = append(again, why)
			mu.Unlock()
			s.pause(100 * time.Millisecond)
		}
		took[n] = time.Since(asked)
	}
	together(rateClients, func(int) response {
		for n := next.Add(1) - 1; n < int64(len(took)); n = next.Add(1) - 1 {
			place(n)
		}
		return response{}
	})
	elapsed := time.Since(began)
	slices.Sort(took)
	at := func(part float64) time.Duration {
		return took[int(part*float64(len(took)-1))].Round(100 * time.Microsecond)
	}
	text := fmt.Sprintf("%5.0f orders/s, p50 %v, p99 %v", float64(len(took))/elapsed.Seconds(), at(0.5), at(0.99))
	if len(again) > 0 {
		text += "; retried: " + tally(again)
	}
	return text
}

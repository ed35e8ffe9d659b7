package postgres

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// masters describes the nodes of a Locker.
type masters struct {
	Addrs []string
	TTL   time.Duration

	servers []*redisproc.TestServer
}

func startMasters(t *testing.T, ttl time.Duration) *masters {
	t.Helper()
	m := &masters{TTL: ttl}
	for range 3 {
		server := redisproc.StartForTest(t, redisproc.Options{})
		m.servers = append(m.servers, server)
		m.Addrs = append(m.Addrs, "redis://"+server.Addr()+"?dial_timeout=1m")
	}
	nodes, err := redlock.ParseNodes(m.Addrs...)
	must(t, err)
	must(t, redlock.InitUnused(t.Context(), nodes, m.config()))
	return m
}

func (m *masters) config() redlock.Config {
	return redlock.Config{KeyPrefix: "lock:", TTL: m.TTL, MaxTTL: m.TTL, NodeTimeout: m.TTL / 5}
}

func (m *masters) locker(t *testing.T) *redlock.Locker {
	t.Helper()
	locker, err := redlock.Dial(m.Addrs, m.config())
	must(t, err)
	t.Cleanup(func() { locker.Close(patience(t)) })
	must(t, locker.Ready(patience(t)))
	return locker
}

// addStock creates the tables for sell and serviceHandler.
func (s *shop) addStock(t *testing.T) {
	t.Helper()
	run(t, "SET LOCAL search_path = "+s.schema+"; CREATE TABLE stock AS SELECT 0 AS sold; CREATE TABLE found (id int)")
}

// sell reads and rewrites the stock, which is correct only under a lock, and adds an order.
func (s *shop) sell(ctx context.Context, key string) error {
	var sold int
	if err := txQueryRow(ctx, "SELECT sold FROM "+s.schema+".stock").Scan(&sold); err != nil {
		return err
	}
	if err := txExec(ctx, fmt.Sprintf("UPDATE %s.stock SET sold = %d", s.schema, sold+1)); err != nil {
		return err
	}
	_, err := s.insert(ctx, key)
	return err
}

func (s *shop) wantSold(t *testing.T, want int64) {
	t.Helper()
	sold, orders := queryInt(t, s.db, "SELECT sold FROM stock"), queryInt(t, s.db, "SELECT count(*) FROM orders")
	if sold != want || orders != want {
		t.Errorf("%d items were deducted for %d orders, want %d of each", sold, orders, want)
	}
}

// serviceHandler returns a handler that takes a lock, reads through its pool, rewrites the stock,
// and tells a worker about the order.
func (c instanceConfig) serviceHandler(s *shop) (http.Handler, error) {
	locker, err := redlock.Dial(c.Masters.Addrs, c.Masters.config())
	if err != nil {
		return nil, err
	}
	pool, err := txDriver{name: c.Driver}.open(context.Background(), c.DSN, 4)
	if err != nil {
		return nil, err
	}
	g, err := pool.guard(context.Background(), pgstore.TxConfig{Table: c.Schema + ".idempotency_record"})
	if err != nil {
		return nil, err
	}
	return guarded(g, func(w http.ResponseWriter, r *http.Request) {
		key := r.Header.Get("Idempotency-Key")
		sell := func(ctx context.Context) error {
			if err := pool.exec(ctx, "SELECT 1"); err != nil {
				return err
			}
			return s.sell(ctx, key)
		}
		findOrder := func(ctx context.Context) {
			if err := pool.exec(ctx, fmt.Sprintf("INSERT INTO %s.found SELECT id FROM %[1]s.orders WHERE key = $1", c.Schema), key); err != nil {
				panic(err) // is logged
			}
		}
		sellHandler(locker, sell, findOrder)(w, r)
	})
}

// sellOnTwoInstances places orders from eight clients, which retry after a 429 or 503. It calls
// observe after each response.
func (s *shop) sellOnTwoInstances(t *testing.T, m *masters, orders int64, observe func(status int)) {
	s.addStock(t)
	config := instanceConfig{Protection: transactional, Driver: s.driver.name, DSN: s.dsn, Schema: s.schema, Masters: m}
	instances := []*instance{config.start(t), config.start(t)}
	var clients, next atomic.Int64
	concurrently(8, func() {
		in := instances[clients.Add(1)%2]
		for order := next.Add(1); order <= orders && !t.Failed(); order = next.Add(1) {
			var status int
			var body string
			poll.BecomesTrue(func() bool {
				status, body = in.post(strconv.FormatInt(order, 10), noFault)
				observe(status)
				return status != http.StatusTooManyRequests && status != http.StatusServiceUnavailable
			})
			if status != http.StatusCreated {
				t.Errorf("order %d: got %d %s", order, status, body)
			}
		}
	})
	s.wantSold(t, orders)
	if found := queryInt(t, s.db, "SELECT count(*) FROM found"); found != orders {
		t.Errorf("the worker found %d orders, want %d", found, orders)
	}
}

func TestServiceKeepsStockExactAndNotifiesWorker(t *testing.T) {
	drivers, orders := allDrivers, int64(200)
	if testing.Short() {
		drivers, orders = directDrivers[:1], 24
	}
	forEachShop(t, drivers, func(t *testing.T, s *shop) {
		s.sellOnTwoInstances(t, startMasters(t, time.Minute), orders, func(int) {})
	})
}

func TestServiceKeepsStockExactWhenMastersAreKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, killed := range []int{1, 2} {
		t.Run(strconv.Itoa(killed), func(t *testing.T) {
			forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
				m := startMasters(t, 3*time.Second)
				var down atomic.Bool
				var responses, refused atomic.Int32
				s.sellOnTwoInstances(t, m, 200, func(status int) {
					if responses.Add(1) == 50 {
						for _, server := range m.servers[:killed] {
							wantErr(t, "Kill", server.Kill(), nil)
						}
						down.Store(true)
					}
					noQuorum := killed == 2 && down.Load() && status == http.StatusServiceUnavailable
					if noQuorum && refused.Add(1) == 8 {
						wantErr(t, "Restart", m.servers[0].Restart(t.Context(), redisproc.Wipe), nil)
					}
				})
				if killed == 2 && refused.Load() < 8 {
					t.Errorf("%d requests were refused without a quorum, want at least 8", refused.Load())
				}
			})
		})
	}
}

package serve

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestLockConfigFollowsKindOfNodes(t *testing.T) {
	const plain, sentinel, cluster = "redis://a:1", "redis+sentinel://s:1?master_name=m", "redis+cluster://n:1"
	for _, test := range []struct{ flags, want string }{
		{"-locks " + plain, "lock: 6s false"},
		{"-strict -locks " + plain, "lock: 6s true"},
		{"-locks " + sentinel, "lock: 30s false"},
		{"-locks " + plain + "," + sentinel, "lock: 30s false"},
		{"-locks " + cluster, "{lock}: 30s false"},
		{"-locks " + cluster + "?shards=3", "lock: 30s false"},
		{"-locks " + plain + "," + cluster, "-locks mixes a Cluster"},
		{"-locks " + cluster + "," + sentinel, "-locks mixes a Cluster"},
	} {
		s, err := Parse(strings.Fields("-db postgres://h/shop -partner http://h -records postgres "+test.flags), nil)
		got := fmt.Sprint(err)
		if err == nil {
			cfg, _ := s.lockConfig()
			got = fmt.Sprintf("%s %v %t", cfg.KeyPrefix, cfg.MaxTTL, cfg.Strict)
		}
		if !strings.HasPrefix(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.flags, got, test.want)
		}
	}
}

func TestClickConfigHasItsOwnPrefix(t *testing.T) {
	for prefix, want := range map[string]string{"lock:": "click:", "{lock}:": "{click}:"} {
		if got := clickConfig(redlock.Config{KeyPrefix: prefix}).KeyPrefix; got != want {
			t.Errorf("beside %s: got %s, want %s", prefix, got, want)
		}
	}
}

func TestOrderWithoutKeyFollowsRedisDownPolicy(t *testing.T) {
	redisproc.Require(t)
	for policy, want := range map[string]int{"database": http.StatusCreated, "refuse": http.StatusServiceUnavailable} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			node := redisproc.StartForTest(t, redisproc.Options{})
			dsn := server.DSN(newDatabase(t))
			lengthen := func(p *Parts) { p.Locks.MaxTTL = time.Hour } // the first quarantine outlasts the test
			i := startWithLocks(t, 1, dsn, node.Addr(), lengthen, "-strict", "-redis-down", policy)[0]
			order := func(when string, product int64) {
				t.Helper()
				if err := local.Stock(t.Context(), dsn, product, 1, 1999); err != nil {
					t.Fatal(err)
				}
				status, body := i.send(t, "POST", "/orders", "", fmt.Sprintf(`{"productId":%d,"quantity":1}`, product))
				if status != want {
					t.Errorf("%s: got %d %s, want %d", when, status, body, want)
				}
			}
			order("in the first quarantine", 42)
			if err := node.Kill(); err != nil {
				t.Fatal(err)
			}
			order("in an outage", 43)
		})
	}
}

func TestShopSurvivesSentinelFailover(t *testing.T) {
	requireFailoverServer(t)
	t.Parallel()
	group, err := redisproc.StartSentinelGroup(t.Context(), redisproc.SentinelOptions{DownAfter: 2 * time.Second, Args: []string{"--min-replicas-to-write", "1"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { group.Close() })
	url := "redis+sentinel://" + group.SentinelAddrs()[0] + "?master_name=" + group.MasterName() + "&addr=" + group.SentinelAddrs()[1]
	testFailover(t, url, "lock:", func() (*redisproc.Server, error) { return group.Master(t.Context()) })
}

func TestShopSurvivesClusterFailover(t *testing.T) {
	requireFailoverServer(t)
	t.Parallel()
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{NodeTimeout: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	url := "redis+cluster://" + cluster.Addrs()[0] + "?addr=" + cluster.Addrs()[1]
	testFailover(t, url, "{lock}:", func() (*redisproc.Server, error) { return cluster.Master(t.Context(), "{lock}:") })
}

// requireFailoverServer skips a slow test, or one that the server is too old for.
func requireFailoverServer(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.RequireStrict(t)
}

// testFailover runs two instances that require their locks on the group at url. It
// places orders before and after it kills the group's master.
func testFailover(t *testing.T, url, prefix string, findMaster func() (*redisproc.Server, error)) {
	dsn := server.DSN(newDatabase(t))
	shorten := func(p *Parts) { p.Locks.MaxTTL = maxTTL }
	all := startWithLocks(t, 2, dsn, url, shorten, "-redis-down", "refuse", "-records", "postgres")
	if err := local.Stock(t.Context(), dsn, 42, 10, 1999); err != nil {
		t.Fatal(err)
	}
	const body = `{"productId":42,"quantity":1}`
	all[0].order(t, "before", body)

	master, err := findMaster()
	if err != nil {
		t.Fatal(err)
	}
	admin := redis.NewClient(&redis.Options{Addr: master.Addr()})
	defer admin.Close()

	// Hold a submission on one instance, and repeat it on the other. Its braces
	// must not move the key to another slot.
	var status [2]int
	var keys []string
	click := func(i *instance, handle func()) int {
		r := httptest.NewRequest("POST", "/orders/{a}?b={c}", nil)
		return submit(guard(t, i.config.Submit, true, handle), r)
	}
	poll.Until(t, "both instances have a quorum", func() bool {
		status[0] = click(all[0], func() {
			status[1] = click(all[1], func() {})
			keys = admin.Keys(t.Context(), prefix+"submit:*").Val()
		})
		return status[0] == http.StatusOK && status[1] != http.StatusServiceUnavailable
	})
	if status[1] != http.StatusTooManyRequests || len(keys) != 1 {
		t.Errorf("second click = %d with the keys %q on the master, want 429 with one key", status[1], keys)
	}
	all[1].order(t, "", body)

	if err := master.Kill(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the failover is counted", func() bool {
		_, metrics := all[0].send(t, "GET", "/metrics", "", "")
		return slices.ContainsFunc(strings.Split(metrics, "\n"), func(line string) bool {
			return strings.Contains(line, `quorumlock_quarantine_cause="failover"`) && !strings.HasSuffix(line, " 0")
		})
	})
	all[0].order(t, "after", body)
	if _, stock := all[1].send(t, "GET", "/stock/42", "", ""); !strings.Contains(stock, `"available":7`) {
		t.Errorf("stock = %s, want 7 available", stock)
	}
}

// guard returns a handler that calls handle behind [httpguard.SubmitOnce].
func guard(t *testing.T, locker httpguard.Locker, requireLock bool, handle func()) http.Handler {
	t.Helper()
	once, err := httpguard.SubmitOnce(locker, httpguard.SubmitConfig{
		Principal: func(*http.Request) string { return "{u1001}" }, RequireLock: requireLock,
	})
	if err != nil {
		t.Fatal(err)
	}
	return once(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handle() }))
}

func submit(h http.Handler, r *http.Request) (status int) {
	out := httptest.NewRecorder()
	h.ServeHTTP(out, r)
	return out.Code
}

func TestDoubleClickDuringQuarantine(t *testing.T) {
	for _, test := range []struct {
		name       string
		instances  int
		bestEffort bool
		want       []int
	}{
		{"one instance that relies on the database", 1, true, []int{200, 429}},
		{"two instances that rely on the database", 2, true, []int{200, 429}},
		{"one instance that requires the lock", 1, false, []int{503, 503}},
		{"two instances that require the lock", 2, false, []int{503, 503}},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				var handlers []http.Handler
				for range test.instances {
					locker := httpguard.Quorum(nodes.Locker(t, redlock.Config{BestEffort: test.bestEffort}))
					handlers = append(handlers, guard(t, locker, !test.bestEffort, func() { time.Sleep(2 * time.Second) }))
				}
				doubleClick := func() []int {
					statuses := make(chan int)
					for n := range 2 {
						go func() { statuses <- submit(handlers[n%len(handlers)], httptest.NewRequest("POST", "/orders", nil)) }()
						time.Sleep(100 * time.Millisecond)
					}
					return slices.Sorted(slices.Values([]int{<-statuses, <-statuses}))
				}
				synctest.Wait()
				for _, n := range nodes {
					n.Flush()
				}
				if got := doubleClick(); !slices.Equal(got, test.want) {
					t.Errorf("during the quarantine: got %v, want %v", got, test.want)
				}
				time.Sleep(time.Minute)
				if got, want := doubleClick(), []int{200, 429}; !slices.Equal(got, want) {
					t.Errorf("after the quarantine: got %v, want %v", got, want)
				}
			})
		})
	}
}

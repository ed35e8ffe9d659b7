package telemetry_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock"
)

// expectExcluded requires that a Locker on n alone is reported as having no
// quorum, in the readiness probe with the given reason, and in the metrics.
func expectExcluded(t *testing.T, n redlock.Node, reason string) {
	t.Helper()
	w := newFixture(t, shop)
	connected := make(chan struct{}, 1)
	l, err := redlock.New([]redlock.Node{n}, redlock.Config{
		TTL: 20 * time.Second, NodeTimeout: 5 * time.Second,
		Trace: redlock.Join(w.Lock(), &redlock.Trace{Node: func(redlock.NodeEvent) {
			select {
			case connected <- struct{}{}:
			default:
			}
		}}),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
	<-connected
	if _, err := l.TryAcquire(t.Context(), "stock:1"); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("TryAcquire: got %v, want ErrNoQuorum", err)
	}

	watch := w.Watch(l)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { watch.Run(ctx); close(ended) }()
	defer func() { stop(); <-ended }()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		out := httptest.NewRecorder()
		watch.ServeHTTP(out, httptest.NewRequest("GET", "/readyz", nil))
		if out.Code == http.StatusServiceUnavailable && strings.Contains(out.Body.String(), reason) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("probe = %d %s, want 503 with %q", out.Code, out.Body, reason)
		}
	}
	for _, want := range []string{
		fmt.Sprintf(`quorumlock_lock_node_voting{server_address=%q} 0`, n),
		`quorumlock_lock_acquire_duration_seconds_count{error_type="no_quorum",quorumlock_resource="stock"} 1`,
	} {
		if !slices.Contains(w.series(), want) {
			t.Errorf("missing series %s", want)
		}
	}
}

func TestWatchReportsOutdatedClusterMember(t *testing.T) {
	t.Parallel()
	s := respfake.New(respfake.Options{Cluster: true})
	t.Cleanup(s.Close)
	s.SetInfo("redis_version", "6.0.16")
	expectExcluded(t, redlock.Redis(&redis.Options{Addr: "127.0.0.1:6379", Dialer: s.Dialer(), DialTimeout: time.Minute}), "6.2.7 or later")
}

func TestWatchReportsExclusions(t *testing.T) {
	redisproc.Require(t)
	t.Parallel()
	const marker, id = "quorumlock:marker", int64(1) << 42
	for _, test := range []struct {
		name, reason string
		setup        []any
	}{
		{"eviction", "can evict locks", []any{"config", "set", "maxmemory", "100mb"}},
		{"node count", "in a set of 5 nodes", []any{"set", marker, fmt.Sprintf("1 %d run - 0 5", id), "px", id}},
		{"unknown marker", "unknown format", []any{"set", marker, "2 later"}},
		{"missing marker", "is quarantined for", []any{"del", marker}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := redisproc.StartForTest(t, redisproc.Options{Args: []string{"--maxmemory-policy", "allkeys-lru"}})
			admin := redis.NewClient(&redis.Options{Addr: s.Addr()})
			defer admin.Close()
			if err := admin.Do(t.Context(), test.setup...).Err(); err != nil {
				t.Fatal(err)
			}
			expectExcluded(t, redlock.Redis(&redis.Options{Addr: s.Addr(), DialTimeout: time.Minute}), test.reason)
		})
	}
}

func TestShardsHaveTheirOwnSeries(t *testing.T) {
	redisproc.RequireStrict(t)
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
	defer client.Close()
	w, nodes := newFixture(t, shop), redlock.FromShards(client)
	cfg := redlock.Config{TTL: time.Minute, MaxTTL: time.Hour, NodeTimeout: 10 * time.Second, Trace: w.Lock()}
	if err := redlock.InitUnused(t.Context(), nodes, cfg); err != nil {
		t.Fatal(err)
	}
	l, err := redlock.New(nodes, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
	if _, err := l.Acquire(t.Context(), "stock:1"); err != nil {
		t.Fatal(err)
	}
	report, err := redlock.Audit(t.Context(), nodes, cfg)
	if err != nil {
		t.Fatal(err)
	}
	w.Audited(t.Context(), report)
	want := []string{`quorumlock_lock_acquire_duration_seconds_count{quorumlock_resource="stock"} 1`}
	for _, slot := range []int{3272, 10918, 16381} {
		want = append(want, fmt.Sprintf(`quorumlock_lock_node_voting{server_address="cluster:%s/slot-%d"} 1`, cluster.Addrs()[0], slot))
	}
	for _, series := range want {
		if !slices.Contains(w.series(), series) {
			t.Errorf("missing series %s in %q", series, w.series())
		}
	}
}

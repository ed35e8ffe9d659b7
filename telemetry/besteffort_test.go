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
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// expectReady requires that Watch reports l as ready with its one node voting, and that no
// quarantine was counted.
func (w *fixture) expectReady(t *testing.T, l *redlock.Locker, node string) {
	t.Helper()
	watch := w.Watch(l)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { watch.Run(ctx); close(ended) }()
	defer func() { stop(); <-ended }()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		out := httptest.NewRecorder()
		watch.ServeHTTP(out, httptest.NewRequest("GET", "/readyz", nil))
		if out.Code == http.StatusOK {
			break
		}
		if strings.Contains(out.Body.String(), "quarantine") || time.Now().After(deadline) {
			t.Fatalf("probe = %d %s, want 200", out.Code, out.Body)
		}
	}
	if want := fmt.Sprintf(`quorumlock_lock_node_voting{server_address=%q} 1`, node); !slices.Contains(w.series(), want) {
		t.Errorf("missing series %s", want)
	}
	for _, series := range w.series() {
		if strings.HasPrefix(series, "quorumlock_lock_node_quarantines_total") && !strings.HasSuffix(series, " 0") {
			t.Errorf("got %s, want no quarantine", series)
		}
	}
}

func TestBestEffortReportsLostLeasesButNoQuarantine(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, nodes := newFixture(t, shop), redlocktest.NewNodes(1)
		l := nodes.Locker(t, redlock.Config{BestEffort: true, Trace: w.Lock()})
		for i, fault := range []func(){nodes[0].Flush, nodes[0].Wipe, func() { nodes[0].StepClock(time.Hour) }} {
			err := l.Do(t.Context(), "stock:1", func(ctx context.Context, _ *redlock.Lease) error {
				fault()
				<-ctx.Done()
				return nil
			})
			if !errors.Is(err, redlock.ErrLost) {
				t.Errorf("fault %d: got %v, want ErrLost", i, err)
			}
			synctest.Wait()
			if want := fmt.Sprintf(`quorumlock_lock_losses_total{quorumlock_resource="stock"} %d`, i+1); !slices.Contains(w.series(), want) {
				t.Errorf("missing series %s", want)
			}
			w.expectReady(t, l, "node1")
		}
	})
}

func TestWatchReportsBestEffortReadyOnNewCache(t *testing.T) {
	t.Parallel()
	s := redisproc.StartForTest(t, redisproc.Options{Args: []string{"--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"}})
	w, n := newFixture(t, shop), redlock.Redis(&redis.Options{Addr: s.Addr(), DialTimeout: time.Minute})
	l, err := redlock.New([]redlock.Node{n}, redlock.Config{BestEffort: true, TTL: 20 * time.Second, NodeTimeout: 5 * time.Second, Trace: w.Lock()})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
	if _, err := l.Acquire(t.Context(), "stock:1"); err != nil {
		t.Fatal(err)
	}
	w.expectReady(t, l, s.Addr())
}

// An audit can find a restart before the Locker has reconnected.
func TestBestEffortAuditFindsNoQuarantineRightAfterRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, nodes := newFixture(t, shop), redlocktest.NewNodes(1)
		l := nodes.Locker(t, redlock.Config{BestEffort: true, Trace: w.Lock()})
		w.expectReady(t, l, "node1")
		nodes[0].Wipe()
		w.expectReady(t, l, "node1")
	})
}

package submit_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// forEachLock runs test in virtual time, with and without Window, on each kind of Locker. Its
// argument returns a new instance of one service. In the outage, it always returns the first.
func forEachLock(t *testing.T, test func(t *testing.T, instance func(http.Handler) http.Handler)) {
	configs := map[string]redlock.Config{"default": {}, "short MaxTTL": {MaxTTL: 6 * time.Second}, "outage": {BestEffort: true}}
	for _, kind := range []string{"default", "short MaxTTL", "outage", "custom"} {
		for _, window := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,Window=%t", kind, window), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					nodes, custom := redlocktest.NewNodes(1), guardtest.NewMemoryLock()
					cfg := httpguard.SubmitConfig{Window: window}
					if kind == "outage" {
						nodes[0].Down()
					}
					var latest http.Handler
					test(t, func(next http.Handler) http.Handler {
						if kind == "custom" {
							return guardtest.SubmitOnceOn(t, custom, cfg, next)
						}
						if latest == nil || kind != "outage" {
							latest = guardtest.SubmitOnceOn(t, httpguard.Quorum(nodes.Locker(t, configs[kind])), cfg, next)
						}
						return latest
					})
				})
			})
		}
	}
}

// slowOrders returns a handler that counts an order after d, unless its context ends first.
func slowOrders(d time.Duration, orders *atomic.Int64) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(d):
			orders.Add(1)
		case <-r.Context().Done():
		}
	})
}

// startSubmission sends the request of status to h in the background, and returns its client's disconnect.
func startSubmission(t *testing.T, h http.Handler) (disconnect func()) {
	ctx, disconnect := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { guardtest.Record(h, guardtest.Request("POST", "/orders", "{}").WithContext(ctx)) })
	t.Cleanup(running.Wait)
	return disconnect
}

func TestDoubleClickGivesOneOrder(t *testing.T) {
	for _, c := range []struct{ takes, gap time.Duration }{
		{time.Millisecond, 300 * time.Millisecond},
		{time.Millisecond, 990 * time.Millisecond},
		{8 * time.Second, 700 * time.Millisecond},
		{8 * time.Second, 7 * time.Second},
		{5 * time.Minute, 4 * time.Minute},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			forEachLock(t, func(t *testing.T, instance func(http.Handler) http.Handler) {
				var orders atomic.Int64
				handler := slowOrders(c.takes, &orders)
				disconnect := startSubmission(t, instance(handler))
				time.Sleep(c.gap)
				if c.gap < c.takes && c.takes < guardtest.DefaultGrace {
					disconnect()
				}
				other := instance(handler)
				if got := guardtest.Status(other); got != http.StatusTooManyRequests {
					t.Errorf("second click: got %d, want 429", got)
				}
				time.Sleep(max(c.takes, guardtest.DefaultTTL) + time.Second - c.gap)
				if got := orders.Load(); got != 1 {
					t.Errorf("%d orders, want 1", got)
				}
				if got := guardtest.Status(other); got != http.StatusOK {
					t.Errorf("after the handler: got %d, want 200", got)
				}
			})
		})
	}
}

func TestDefaultWindowOutlastsRenewedHandler(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := guardtest.SubmitOnceOn(t, httpguard.Quorum(redlocktest.New(t)), httpguard.SubmitConfig{Window: true}, guardtest.Slow(3*time.Second))
		guardtest.Status(h)
		time.Sleep(1900 * time.Millisecond)
		if got := guardtest.Status(h); got != http.StatusTooManyRequests {
			t.Errorf("within the window: got %d, want 429", got)
		}
		time.Sleep(200 * time.Millisecond)
		if got := guardtest.Status(h); got != http.StatusOK {
			t.Errorf("after the window: got %d, want 200", got)
		}
	})
}

func TestRetryAfterIsRestOfHold(t *testing.T) {
	for name, c := range map[string]struct {
		window      bool
		takes, at   time.Duration
		least, most string
	}{
		"start of the second": {false, time.Millisecond, 10 * time.Millisecond, "1", "1"},
		"end of the second":   {false, time.Millisecond, 990 * time.Millisecond, "1", "1"},
		"start of the window": {true, 100 * time.Millisecond, 300 * time.Millisecond, "5", "5"},
		"rest of the window":  {true, 100 * time.Millisecond, 3500 * time.Millisecond, "2", "2"},
		"renewed lease":       {true, 21 * time.Second, 20500 * time.Millisecond, "1", "5"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(3)
				instance := func() http.Handler {
					return guardtest.SubmitOnceOn(t, httpguard.Quorum(nodes.Locker(t, redlock.Config{})), httpguard.SubmitConfig{Window: c.window}, guardtest.Slow(c.takes))
				}
				same, other := instance(), instance()
				startSubmission(t, same)
				time.Sleep(c.at)
				for _, h := range []http.Handler{same, other} {
					after := guardtest.Record(h, guardtest.Request("POST", "/orders", "{}")).Header.Get("Retry-After")
					if len(after) != 1 || after < c.least || after > c.most {
						t.Errorf("Retry-After %q, want %s to %s", after, c.least, c.most)
					}
				}
				time.Sleep(time.Duration(c.least[0]-'0') * time.Second)
				if got := guardtest.Status(other); got != http.StatusOK {
					t.Errorf("after Retry-After: got %d, want 200", got)
				}
			})
		})
	}
}

func TestExplicitTTLOrRenewReplacesDefaultHold(t *testing.T) {
	const takes = time.Minute
	for name, c := range map[string]struct {
		cfg         httpguard.SubmitConfig
		grace, held time.Duration
	}{
		"TTL":         {httpguard.SubmitConfig{TTL: guardtest.DefaultTTL}, guardtest.DefaultTTL, guardtest.DefaultTTL},
		"long TTL":    {httpguard.SubmitConfig{TTL: 40 * time.Second}, 40 * time.Second, 40 * time.Second},
		"TTL, Window": {httpguard.SubmitConfig{TTL: guardtest.DefaultTTL, Window: true}, guardtest.DefaultTTL, guardtest.DefaultTTL},
		"Renew":       {httpguard.SubmitConfig{Renew: true}, guardtest.DefaultTTL, takes},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				lock, begun := guardtest.NewMemoryLock(), time.Now()
				disconnect := startSubmission(t, guardtest.SubmitOnceOn(t, lock, c.cfg, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					<-r.Context().Done()
					if got := time.Since(begun); got != c.grace {
						t.Errorf("the context ended after %v, want %v", got, c.grace)
					}
					time.Sleep(takes - time.Since(begun))
				})))
				synctest.Wait()
				disconnect()
				other := guardtest.SubmitOnceOn(t, lock, c.cfg, http.HandlerFunc(guardtest.Created))
				time.Sleep(c.held - time.Millisecond)
				before := guardtest.Status(other)
				time.Sleep(2 * time.Millisecond)
				if after := guardtest.Status(other); before != http.StatusTooManyRequests || after != http.StatusCreated {
					t.Errorf("got %d before %v and %d after, want 429 and 201", before, c.held, after)
				}
				synctest.Wait()
				if held := len(lock.Keys()) > 0; held != c.cfg.Window {
					t.Errorf("held after a quick handler: %t, want %t", held, c.cfg.Window)
				}
			})
		})
	}
}

func TestMaxHoldLeavesOnlyLocalRejection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		instance := func(next http.Handler) http.Handler {
			return guardtest.SubmitOnceOn(t, httpguard.Quorum(nodes.Locker(t, redlock.Config{MaxHold: 2 * time.Second})), httpguard.SubmitConfig{}, next)
		}
		h := instance(guardtest.Slow(20 * time.Second))
		startSubmission(t, h)
		time.Sleep(10 * time.Second)
		if same, other := guardtest.Status(h), guardtest.Status(instance(http.HandlerFunc(guardtest.Created))); same != http.StatusTooManyRequests || other != http.StatusCreated {
			t.Errorf("got %d on the same instance and %d on another, want 429 and 201", same, other)
		}
	})
}

func TestDefaultTTLAboveMaxTTLIsRejected(t *testing.T) {
	locker := redlocktest.NewNodes(1).Locker(t, redlock.Config{MaxTTL: 2 * time.Second})
	_, err := httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: guardtest.UserHeader})
	if err == nil || !strings.Contains(err.Error(), "raise MaxTTL") {
		t.Errorf("got %v, want advice on MaxTTL", err)
	}
}

func TestCloseDoesNotWaitForDefaultHold(t *testing.T) {
	for _, c := range []struct{ takes, at time.Duration }{
		{0, 100 * time.Millisecond},
		{time.Minute, 100 * time.Millisecond},
		{time.Minute, 7 * time.Second}, // after renewals begin
	} {
		bubble.Test(t, func(t *testing.T) {
			nodes := redlocktest.NewNodes(3)
			locker := nodes.Locker(t, redlock.Config{})
			h := guardtest.SubmitOnceOn(t, httpguard.Quorum(locker), httpguard.SubmitConfig{}, guardtest.Slow(c.takes))
			startSubmission(t, h)
			time.Sleep(c.at)
			begun := time.Now()
			if err := locker.Close(t.Context()); err != nil || time.Since(begun) > 100*time.Millisecond {
				t.Errorf("Close returned %v after %v", err, time.Since(begun))
			}
			guardtest.WantProblem(t, guardtest.Record(h, guardtest.Request("POST", "/other", "{}")), http.StatusServiceUnavailable, "guard-unavailable")
			other := guardtest.SubmitOnceOn(t, httpguard.Quorum(nodes.Locker(t, redlock.Config{})), httpguard.SubmitConfig{}, http.HandlerFunc(guardtest.Created))
			if got := guardtest.Status(other); got != http.StatusCreated {
				t.Errorf("on another instance: got %d, want 201", got)
			}
		})
	}
}

func TestDefaultHoldInsideAndOutsideIdempotent(t *testing.T) {
	for _, inside := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
			order := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(8 * time.Second)
				if r.Context().Err() == nil {
					guardtest.Created(w, r)
				}
			})
			lock, cfg := httpguard.Quorum(redlocktest.New(t)), httpguard.SubmitConfig{Keyed: true}
			h := s.Handler
			if inside {
				s.Create = guardtest.SubmitOnceOn(t, lock, cfg, order).ServeHTTP
			} else {
				s.Create, h = order, guardtest.SubmitOnceOn(t, lock, cfg, s.Handler)
			}
			ctx, disconnect := context.WithCancel(t.Context())
			go guardtest.Record(h, guardtest.Keyed("k1", "{}").WithContext(ctx))
			time.Sleep(7 * time.Second)
			disconnect()
			guardtest.WantProblem(t, guardtest.Record(h, guardtest.Keyed("k2", "{}")), http.StatusTooManyRequests, "submitted-twice")
			time.Sleep(2 * time.Second)
			guardtest.IsOrder(t, guardtest.Record(h, guardtest.Keyed("k1", "{}")), true)
			time.Sleep(2 * time.Second) // for the release
			guardtest.IsOrder(t, guardtest.Record(h, guardtest.Keyed("k2", "{}")), false)
		})
	}
}

// A loopingLock has leases whose KeepAlive returns only when they are released.
type loopingLock struct{ httpguard.Locker }

type loopingLease struct {
	httpguard.Lease
	released chan struct{}
}

func (l loopingLock) WithTTL(ttl time.Duration) (httpguard.Locker, error) {
	inner, err := l.Locker.WithTTL(ttl)
	return loopingLock{inner}, err
}

func (l loopingLock) TryAcquire(ctx context.Context, key string) (httpguard.Lease, error) {
	lease, err := l.Locker.TryAcquire(ctx, key)
	if err != nil {
		return nil, err
	}
	return loopingLease{lease, make(chan struct{})}, nil
}

func (l loopingLease) KeepAlive() {
	l.Lease.KeepAlive()
	<-l.released
}

func (l loopingLease) Release(ctx context.Context) error {
	close(l.released)
	return l.Lease.Release(ctx)
}

func TestReleaseDoesNotWaitForKeepAlive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := guardtest.SubmitOnceOn(t, loopingLock{guardtest.NewMemoryLock()}, httpguard.SubmitConfig{}, guardtest.Slow(2*time.Second))
		for range 2 {
			if got := guardtest.Status(h); got >= http.StatusBadRequest {
				t.Errorf("got status %d, want a success", got)
			}
			time.Sleep(time.Second)
		}
	})
}

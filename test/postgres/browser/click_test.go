package browser

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// window is the KeylessWindow and the Wait in the manual.
const window = 10 * time.Second

func TestDoubleClicksGiveOneOrderAndItsConfirmation(t *testing.T) {
	browser, redisAddr := startChromium(t), redisproc.StartForTest(t, redisproc.Options{}).Addr()
	for name, newGuard := range map[string]func(*sql.DB) (*idempotency.Guard, error){
		"transaction": func(db *sql.DB) (*idempotency.Guard, error) {
			return pgstore.NewTxGuard(t.Context(), db, pgstore.TxConfig{})
		},
		"pgstore": func(db *sql.DB) (*idempotency.Guard, error) {
			store, err := pgstore.New(db, pgstore.Config{})
			if err != nil {
				return nil, err
			}
			if _, err := db.Exec(store.Schema()); err != nil {
				return nil, err
			}
			return idempotency.New(store, idempotency.Config{})
		},
		"redisstore": func(*sql.DB) (*idempotency.Guard, error) {
			client := redis.NewClient(&redis.Options{Addr: redisAddr, ContextTimeoutEnabled: true})
			t.Cleanup(func() { client.Close() })
			return idempotency.New(redisstore.New(client, redisstore.Config{}), idempotency.Config{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			testDoubleClicks(t, browser, startSite(t, func(db *sql.DB) (middleware, error) {
				guard, err := newGuard(db)
				if err != nil {
					return nil, err
				}
				return httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user, Wait: window, KeylessWindow: window})
			}))
		})
	}
}

func testDoubleClicks(t *testing.T, browser tabPool, s *site) {
	const ms = time.Millisecond
	handlers := []time.Duration{5 * ms, 50 * ms, 300 * ms, 1000 * ms, 4000 * ms}
	gaps := []time.Duration{20 * ms, 40 * ms, 70 * ms, 100 * ms, 150 * ms, 200 * ms, 300 * ms, 500 * ms, 700 * ms, 900 * ms}
	pages := make([]string, len(handlers)*len(gaps))
	confirmed := make([]time.Time, len(pages))
	var tabs errgroup.Group
	tabs.SetLimit(cap(browser))
	for customer := range pages {
		tabs.Go(func() (err error) {
			pages[customer], err = browser.doubleClick(s.form(customer, handlers[customer/len(gaps)]), gaps[customer%len(gaps)])
			confirmed[customer] = time.Now()
			return err
		})
	}
	must(t, tabs.Wait())
	for customer, page := range pages {
		if orders := s.orders(t, customer); page != orders {
			t.Errorf("customer %d sees %q and has %q", customer, page, orders)
		}
	}
	// If the clicks are close together, Chromium may cancel the first before it is sent.
	t.Logf("%d double clicks; %d first requests were sent and then canceled", len(pages), s.canceled.Load())
	if s.canceled.Load() == 0 {
		t.Error("no double click sent two requests")
	}

	time.Sleep(time.Until(confirmed[0].Add(window)))
	page, err := browser.doubleClick(s.form(0, handlers[0]), 150*ms)
	must(t, err)
	if orders := s.orders(t, 0); orders != pages[0]+", "+page {
		t.Errorf("after a deliberate second order, the customer sees %q and has %q", page, orders)
	}
}

func TestSubmitOnceKeepsOrderOfCanceledClick(t *testing.T) {
	browser, redisAddr := startChromium(t), redisproc.StartForTest(t, redisproc.Options{}).Addr()
	s := startSite(t, func(*sql.DB) (middleware, error) {
		locker, err := redlock.Dial([]string{redisAddr}, redlock.Config{BestEffort: true, NodeTimeout: 2 * time.Second})
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { locker.Close(context.Background()) })
		return httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: user, Window: true, TTL: window})
	})
	page, err := browser.doubleClick(s.form(0, 3*time.Second), 2*time.Second)
	must(t, err)
	if !strings.HasPrefix(page, "The same request was just submitted\n") {
		t.Errorf("the customer sees %q", page)
	}
	deadline := time.Now().Add(waitTimeout)
	for s.orders(t, 0) == "" && time.Now().Before(deadline) {
		time.Sleep(50 * time.Millisecond)
	}
	if orders := s.orders(t, 0); orders != "order 1" {
		t.Errorf("the customer has %q, want one order", orders)
	}
}

package measure

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
)

// away is a database connector that always fails.
type away struct{}

func (away) Connect(context.Context) (driver.Conn, error) { return nil, errors.New("unreachable") }
func (away) Driver() driver.Driver                        { return nil }

// The wrappers must pass errors through unchanged and count outcomes under the
// labels that the alerts and the dashboard use.
func TestShopCountsOutcomes(t *testing.T) {
	db := sql.OpenDB(away{})
	defer db.Close()
	m, err := New(db)
	if err != nil {
		t.Fatal(err)
	}
	var answer httpguard.Response
	var fails error
	told := 0
	c := shop.Config{
		Place: func(context.Context, *sql.Tx, shop.Order, fence.Token) (httpguard.Response, error) {
			return answer, fails
		},
		Pay:     func(context.Context, string, int64) (string, error) { return "t1", fails },
		Checked: func([]shop.Violation, error) { told++ },
	}
	m.Shop(&c)
	again := httpguard.Response{Header: http.Header{"Idempotent-Replayed": {"true"}}}
	for _, o := range []struct {
		token  fence.Token
		answer httpguard.Response
		err    error
	}{
		{token: 7}, {token: 0}, {token: 7, answer: again},
		{token: 7, err: fmt.Errorf("late: %w", fence.ErrStale)},
		{token: 7, err: shop.NewProblem(409, "sold-out", "")},
		{token: 7, err: shop.NewProblem(503, "product-halted", "")},
		{token: 7, answer: again, err: shop.NewProblem(409, "mismatch", "")},
		{token: 7, err: errors.New("SECRET")},
	} {
		answer, fails = o.answer, o.err
		if _, err := c.Place(t.Context(), nil, shop.Order{User: "SECRET", ProductID: 42}, o.token); err != o.err {
			t.Errorf("Place error: want %v, got %v", o.err, err)
		}
	}
	for _, fails = range []error{nil, shop.ErrRefused, errors.New("EOF")} {
		if _, err := c.Pay(t.Context(), "SECRET", 1); err != fails {
			t.Errorf("Pay error: want %v, got %v", fails, err)
		}
	}
	c.Checked([]shop.Violation{{Invariant: "key_twice"}, {Invariant: "key_twice"}}, nil)
	c.Checked(nil, errors.New("timeout")) // a failed check must not reset the gauges
	if told != 2 {
		t.Errorf("original Checked hook called %d times, want 2", told)
	}

	out := httptest.NewRecorder()
	m.Handler(http.NotFoundHandler(), nil).ServeHTTP(out, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{
		`orders_placements_total{outcome="created"} 1`, `orders_placements_total{outcome="unlocked"} 1`,
		`orders_placements_total{outcome="duplicate"} 1`, `orders_placements_total{outcome="stale"} 1`,
		`orders_placements_total{outcome="sold_out"} 1`, `orders_placements_total{outcome="halted"} 1`,
		`orders_placements_total{outcome="mismatch"} 1`, `orders_placements_total{outcome="failed"} 1`,
		`orders_payments_total{outcome="paid"} 1`, `orders_payments_total{outcome="refused"} 1`, `orders_payments_total{outcome="unanswered"} 1`,
		`orders_invariant_violations{invariant="key_twice"} 2`, `orders_invariant_violations{invariant="stock_adrift"} 0`,
		`quorumlock_fence_checks_total{quorumlock_resource="stock"} 1`,
		`quorumlock_fence_checks_total{error_type="stale",quorumlock_resource="stock"} 1`,
		`quorumlock_fence_checks_total{error_type="condition",quorumlock_resource="stock"} 2`,
	} {
		if !strings.Contains(out.Body.String(), want+"\n") {
			t.Errorf("missing metric %s", want)
		}
	}
	if strings.Contains(out.Body.String(), "SECRET") {
		t.Errorf("metrics leak private data:\n%s", out.Body)
	}
}

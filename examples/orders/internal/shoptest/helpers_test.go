// Package shoptest tests the shop in virtual time. The tests import an internal
// package, so they cannot be in shop/, which users copy.
package shoptest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/redlocktest"
)

const oneItem = `{"productId":42,"quantity":1}`

// testConfig returns a Config that works in virtual time. It numbers its orders
// o1, o2 and so on, and no constraint catches a duplicate.
func testConfig(t *testing.T) shop.Config {
	db := sql.OpenDB(emptyDB{})
	t.Cleanup(func() { db.Close() })
	locker := redlocktest.New(t)
	var placed atomic.Int32
	return shop.Config{
		DB: db, Log: slog.New(slog.DiscardHandler), Lease: 15 * time.Second,
		Submit: httpguard.Quorum(locker), Locks: locker, Records: memstore.New(nil),
		Place: func(context.Context, *sql.Tx, shop.Order, fence.Token) (httpguard.Response, error) {
			return shop.Created(fmt.Sprint("o", placed.Add(1))), nil
		},
		Pay:     func(context.Context, string, int64) (string, error) { return "", shop.ErrRefused },
		Checked: func([]shop.Violation, error) {},
	}
}

// beforePlace returns a copy of c that calls hook before it places an order. If
// hook fails, so does the order.
func beforePlace(c shop.Config, hook func(shop.Order) error) shop.Config {
	place := c.Place
	c.Place = func(ctx context.Context, tx *sql.Tx, o shop.Order, token fence.Token) (httpguard.Response, error) {
		if err := hook(o); err != nil {
			return httpguard.Response{}, err
		}
		return place(ctx, tx, o, token)
	}
	return c
}

func newShop(t *testing.T, c shop.Config) *shop.Shop {
	t.Helper()
	s, err := shop.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// postOrder sends an order as the user u1001. An empty key omits the header.
func postOrder(s *shop.Shop, key, body string) *httptest.ResponseRecorder {
	return postOrderContext(context.Background(), s, key, body)
}

func postOrderContext(ctx context.Context, s *shop.Shop, key, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/orders", strings.NewReader(body))
	r.Header = http.Header{"X-User": {"u1001"}, "Content-Type": {"application/json"}}
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

// claimAndCrash leaves the record of an instance that crashed while it ordered oneItem.
func claimAndCrash(t *testing.T, s *shop.Shop, value string) idempotency.Key {
	t.Helper()
	var o shop.Order
	scratch := newShop(t, beforePlace(testConfig(t), func(parsed shop.Order) error {
		o = parsed // for its fingerprint
		return nil
	}))
	postOrder(scratch, value, oneItem)
	key := idempotency.Key{Operation: "orders", Principal: "u1001", Value: value}
	_, err := s.Records.Claim(t.Context(), idempotency.ClaimRequest{
		Key: key, Fingerprint: o.Print, Owner: idempotency.NewToken(), Lease: s.Lease, Retention: 24 * time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func wantResponse(t *testing.T, w *httptest.ResponseRecorder, status int, text string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		t.Errorf("got %d %s, want %d with %s", w.Code, w.Body, status, text)
	}
}

// emptyDB is a database driver whose transactions succeed and whose queries find no rows.
type emptyDB struct{}

func (d emptyDB) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (d emptyDB) Begin() (driver.Tx, error)                    { return d, nil }
func (emptyDB) Driver() driver.Driver                          { return nil }
func (emptyDB) Prepare(string) (driver.Stmt, error)            { return nil, errors.ErrUnsupported }
func (emptyDB) Commit() error                                  { return nil }
func (emptyDB) Rollback() error                                { return nil }
func (emptyDB) Close() error                                   { return nil }
func (emptyDB) Columns() []string                              { return nil }
func (emptyDB) Next([]driver.Value) error                      { return io.EOF }

func (d emptyDB) QueryContext(context.Context, string, []driver.NamedValue) (driver.Rows, error) {
	return d, nil
}

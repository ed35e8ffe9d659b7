package local

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/embedded"
	"github.com/quorumlock/quorumlock/examples/orders/internal/partner"
	"github.com/quorumlock/quorumlock/redlock"
)

// A World holds the dependencies that the shop's instances share.
type World struct {
	DSN     string             // PostgreSQL connection string
	Locks   []*embedded.Server // lock nodes
	Records *embedded.Server   // idempotency store
	Partner *partner.Partner   // payment provider

	pay *http.Server
	url string // URL of the payment provider
}

// New starts three lock nodes, a Redis server for idempotency records and a
// payment provider. The caller must close the World.
func New(ctx context.Context, dsn string) (*World, error) {
	w := &World{DSN: dsn, Partner: &partner.Partner{}}
	for range 4 {
		node, err := embedded.Start(embedded.Options{})
		if err != nil {
			return nil, errors.Join(err, w.Close())
		}
		w.Locks = append(w.Locks, node)
	}
	w.Records, w.Locks = w.Locks[3], w.Locks[:3]
	if err := SkipQuarantine(ctx, w.LockURLs()); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	w.url = "http://" + listener.Addr().String()
	w.pay = &http.Server{Handler: w.Partner, ReadHeaderTimeout: 5 * time.Second}
	go w.pay.Serve(listener) // stopped by Close
	return w, nil
}

// SkipQuarantine lets the shop use the lock nodes at urls at once. The caller must have just
// created them: on servers that have lost a lock, this would allow a second holder.
func SkipQuarantine(ctx context.Context, urls string) error {
	const query = "?dial_timeout=1m" // allows for a busy machine
	nodes, err := redlock.ParseNodes(strings.ReplaceAll(urls, ",", query+",") + query)
	if err != nil {
		return err
	}
	return redlock.InitUnused(ctx, nodes, redlock.Config{KeyPrefix: "lock:"})
}

// Close stops the payment provider and the Redis servers.
func (w *World) Close() error {
	var errs []error
	if w.pay != nil {
		errs = append(errs, w.pay.Close())
	}
	for _, node := range append(w.Locks, w.Records) {
		if node != nil {
			errs = append(errs, node.Close())
		}
	}
	return errors.Join(errs...)
}

// LockURLs returns the URLs of the lock nodes, separated by commas.
func (w *World) LockURLs() string {
	var locks []string
	for _, node := range w.Locks {
		locks = append(locks, "redis://"+node.Addr().String())
	}
	return strings.Join(locks, ",")
}

// Flags returns the "orders serve" flags that connect an instance to w.
func (w *World) Flags() []string {
	return []string{
		"-listen", "127.0.0.1:0", "-db", w.DSN, "-partner", w.url,
		"-locks", w.LockURLs(), "-records", "redis://" + w.Records.Addr().String(),
	}
}

// Stock creates a product with the given stock level and price. It does nothing
// if the product exists.
func Stock(ctx context.Context, dsn string, product int64, pieces, cents int) error {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	_, err = conn.Exec(ctx, `WITH new AS (
			INSERT INTO product_stock (product_id, available, price_cents) VALUES ($1, $2, $3)
			ON CONFLICT DO NOTHING RETURNING product_id, available
		)
		INSERT INTO stock_journal (entry_id, product_id, change) SELECT product_id || ':first', product_id, available FROM new`,
		product, pieces, cents)
	return err
}

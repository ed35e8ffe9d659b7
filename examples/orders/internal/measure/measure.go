// Package measure adds Prometheus metrics to the shop. It wraps the functions
// in [shop.Config], so package shop needs no instrumentation code.
package measure

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel/attribute"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/metric"
	sdk "go.opentelemetry.io/otel/sdk/metric"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/telemetry"
)

// A Measure collects the library and order metrics of one instance.
type Measure struct {
	*telemetry.Telemetry
	registry *prometheus.Registry
	provider *sdk.MeterProvider

	placements, payments metric.Int64Counter
	violations, checked  metric.Int64Gauge
}

// New returns a Measure with its own registry. Each scrape queries db, the
// shop's database, for the age of the oldest unresolved payment.
func New(db *sql.DB) (*Measure, error) {
	m := &Measure{registry: prometheus.NewRegistry()}
	reader, err := exporter.New(exporter.WithRegisterer(m.registry), exporter.WithoutScopeInfo(), exporter.WithoutTargetInfo())
	if err != nil {
		return nil, err
	}
	sizes := sdk.NewView(sdk.Instrument{Name: "http.server.*.body.size"}, sdk.Stream{Aggregation: sdk.AggregationDrop{}})
	m.provider = sdk.NewMeterProvider(sdk.WithReader(reader), sdk.WithView(sizes))
	m.Telemetry, err = telemetry.New(telemetry.Config{
		Meter: m.provider, Resources: []string{"stock", "submit"}, Operations: []string{"orders"},
	})
	if err != nil {
		return nil, err
	}
	meter := m.provider.Meter("orders")
	var errs [5]error
	m.placements, errs[0] = meter.Int64Counter("orders.placements", metric.WithUnit("{order}"), metric.WithDescription("Attempts to write an order to the database, by outcome."))
	m.payments, errs[1] = meter.Int64Counter("orders.payments", metric.WithUnit("{payment}"), metric.WithDescription("Requests to the payment provider, by outcome."))
	m.violations, errs[2] = meter.Int64Gauge("orders.invariant.violations", metric.WithUnit("{violation}"), metric.WithDescription("Violations found by the last invariant check."))
	m.checked, errs[3] = meter.Int64Gauge("orders.invariant.checked", metric.WithUnit("s"), metric.WithDescription("Unix time of the last completed invariant check."))
	_, errs[4] = meter.Float64ObservableGauge("orders.paying.age", metric.WithUnit("s"), metric.WithDescription("Age of the oldest unresolved payment."),
		metric.WithFloat64Callback(func(ctx context.Context, o metric.Float64Observer) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			var age float64
			if err := db.QueryRowContext(ctx, oldest).Scan(&age); err != nil {
				return err
			}
			o.Observe(age)
			return nil
		}))
	for _, outcome := range []string{"created", "duplicate", "stale"} { // start at 0 so that alerts detect the first increase
		m.placements.Add(context.Background(), 0, as("outcome", outcome))
	}
	return m, errors.Join(errs[:]...)
}

const oldest = `SELECT coalesce(extract(epoch FROM now() - min(asked_at)), 0)
	FROM orders JOIN payments USING (order_id) WHERE status IN ('PAYING', 'UNCLEAR')`

func as(name, value string) metric.MeasurementOption {
	return metric.WithAttributes(attribute.String(name, value))
}

// Shop instruments c. It wraps Place, Pay and Checked, and replaces Trace and
// Decided. Call it before [shop.New].
func (m *Measure) Shop(c *shop.Config) {
	c.Trace, c.Decided = m.Idempotency(), m.Submitted
	place, pay, checked := c.Place, c.Pay, c.Checked
	c.Place = func(ctx context.Context, tx *sql.Tx, o shop.Order, token fence.Token) (httpguard.Response, error) {
		answer, err := place(ctx, tx, o, token)
		outcome := outcomeOf(answer, token, err)
		m.placements.Add(ctx, 1, as("outcome", outcome))
		if resource := fmt.Sprintf("stock:%d", o.ProductID); token > 0 {
			switch outcome { // other outcomes do not reach the fencing token check
			case "created", "stale":
				m.Fence(ctx, resource, err)
			case "sold_out", "halted":
				m.Fence(ctx, resource, fence.ErrCondition)
			}
		}
		return answer, err
	}
	c.Pay = func(ctx context.Context, id string, cents int64) (string, error) {
		transaction, err := pay(ctx, id, cents)
		outcome := "paid"
		if errors.Is(err, shop.ErrRefused) {
			outcome = "refused"
		} else if err != nil {
			outcome = "unanswered"
		}
		m.payments.Add(ctx, 1, as("outcome", outcome))
		return transaction, err
	}
	c.Checked = func(found []shop.Violation, err error) {
		defer checked(found, err)
		if err != nil {
			return
		}
		count := map[string]int64{}
		for _, name := range invariants {
			count[name[1]] = 0
		}
		for _, v := range found {
			count[v.Invariant]++
		}
		for name, n := range count {
			m.violations.Record(context.Background(), n, as("invariant", name))
		}
		m.checked.Record(context.Background(), time.Now().Unix())
	}
}

// invariants holds one regexp match per invariant in check.sql. Element 1 of
// each match is the invariant's name.
var invariants = regexp.MustCompile(`SELECT '(\w+)'`).FindAllStringSubmatch(shop.Statement("check"), -1)

// outcomeOf returns the outcome label for an attempt to place an order:
// created, unlocked (created without a lock), duplicate (caught by the unique
// constraint), stale, failed, or a rejection reason such as halted or sold_out.
func outcomeOf(answer httpguard.Response, token fence.Token, err error) string {
	var p *shop.Problem
	switch {
	case errors.Is(err, fence.ErrStale):
		return "stale"
	case errors.As(err, &p):
		_, name, _ := strings.Cut(p.Type, "#")
		return strings.ReplaceAll(strings.TrimPrefix(name, "product-"), "-", "_")
	case err != nil:
		return "failed"
	case answer.Header.Get("Idempotent-Replayed") != "":
		return "duplicate"
	case token == 0:
		return "unlocked"
	}
	return "created"
}

// Handler wraps service with HTTP metrics and adds two routes: /metrics, and
// /readyz/locks, a readiness check that also lists the lock nodes that cannot
// vote.
func (m *Measure) Handler(service http.Handler, locks *telemetry.Watch) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{}))
	mux.Handle("GET /readyz/locks", locks)
	mux.Handle("/", otelhttp.NewHandler(service, "orders", otelhttp.WithMeterProvider(m.provider)))
	return mux
}

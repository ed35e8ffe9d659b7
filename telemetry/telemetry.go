// Package telemetry records OpenTelemetry metrics and spans for packages
// redlock, fence, idempotency and httpguard. It uses only the OpenTelemetry
// API; the application chooses the SDK and exporters.
//
// To bound the number of series, metrics are grouped by class: a key prefix
// declared in [Config].
//
// No keys appear in metrics, except those given to [Telemetry.WatchJob]. Spans
// include lock keys only if [Config.Keys] is set.
//
// The README.md in this directory lists the metrics and alerts, with a runbook
// for each alert.
package telemetry

import (
	"errors"
	"fmt"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"
)

// A Config specifies the OpenTelemetry providers and how metrics are grouped.
// The zero value is valid.
type Config struct {
	// Meter is the provider for metrics. If nil, the global provider is used.
	// Set the global provider before calling New. Otherwise counters do not
	// start at 0, and alerts miss the first event.
	Meter metric.MeterProvider

	// Tracer is the provider for spans. If nil, the global provider is used.
	Tracer trace.TracerProvider

	// Resources lists the key prefixes, called classes, that group the metrics
	// for locks and fenced writes. For example, "stock" covers the keys stock:1
	// to stock:999. A key belongs to the longest matching prefix, or to _OTHER
	// if none matches. Each class in use produces about 150 series.
	Resources []string

	// Operations lists the operation name prefixes that group idempotency
	// metrics. They are matched in the same way as Resources. By default,
	// [httpguard.Idempotent] names operations by method and path, as in
	// "POST /orders".
	Operations []string

	// Keys adds the lock key to lock spans as an attribute. Enable it only if
	// keys contain no personal data.
	Keys bool
}

// A Telemetry records events as metrics and spans. It is safe for concurrent
// use and adds about a microsecond to a lock operation.
type Telemetry struct {
	meter      metric.Meter
	tracer     trace.Tracer
	keys       bool
	resources  classes
	operations classes

	// The comment after an instrument lists its attributes.
	acquire, hold, remaining histogram // resource, reason
	rounds, losses, active   tally     // resource
	renewals                 tally     // reason
	checks                   tally     // resource, fence verdict
	voting                   metric.Int64Gauge
	quarantines              metric.Int64Counter // node, cause

	claims          tally         // operation, claim result
	age             histogram     // operation, claim result
	run             histogram     // operation, reason
	reconciliations tally         // operation, verdict
	store           histogram     // step, reason
	unknown         *unknownGauge // operation

	decisions         metric.Int64Counter
	jobAge, jobMaxAge metric.Float64ObservableGauge // job
}

const scope = "github.com/quorumlock/quorumlock/telemetry"

// New returns a Telemetry with the given configuration. It returns an error if
// an entry in c.Resources or c.Operations is empty, duplicated or "_OTHER", or
// if an instrument cannot be created. Instances that share a meter provider
// contribute to the same metrics.
func New(c Config) (*Telemetry, error) {
	resources, err1 := newClasses("Resources", c.Resources)
	operations, err2 := newClasses("Operations", c.Operations)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	if c.Meter == nil {
		c.Meter = otel.GetMeterProvider()
	}
	if c.Tracer == nil {
		c.Tracer = otel.GetTracerProvider()
	}
	t := &Telemetry{meter: c.Meter.Meter(scope), tracer: c.Tracer.Tracer(scope), keys: c.Keys, resources: resources, operations: operations}
	m := &maker{meter: t.meter}
	resource, operation := resources.attributes("quorumlock.resource"), operations.attributes("quorumlock.operation")

	t.acquire = m.histogram("quorumlock.lock.acquire.duration", "Time to acquire a lock or fail, including waiting.", work, resource, reasons)
	t.hold = m.histogram("quorumlock.lock.hold.duration", "Time from acquiring a lock to releasing or losing it.", work, resource, reasons)
	t.remaining = m.histogram("quorumlock.lock.release.remaining", "Lease validity remaining at release.", left, resource, reasons)
	t.rounds = m.counter("quorumlock.lock.rounds", "{round}", "Acquire attempts, each sent to all nodes.", resource)
	t.losses = m.counter("quorumlock.lock.losses", "{lease}", "Leases lost before they were released.", resource)
	t.renewals = m.counter("quorumlock.lock.renewals", "{renewal}", "Attempts to renew a lease.", reasons)
	t.active = m.upDown("quorumlock.lock.active", "{lease}", "Leases that this process holds.", resource)
	t.voting = m.gauge("quorumlock.lock.node.voting", "{node}", "1 if the node counts toward the quorum, otherwise 0.")
	t.quarantines = m.lazyCounter("quorumlock.lock.node.quarantines", "{quarantine}", "Quarantines of a node that this process observed, by cause.")
	t.checks = m.counter("quorumlock.fence.checks", "{check}", "Writes checked against a fencing token.", resource, fenceVerdicts)

	t.claims = m.counter("quorumlock.idempotency.claims", "{claim}", "Attempts to claim an idempotency key.", operation, claimResults)
	t.age = m.histogram("quorumlock.idempotency.age", "Age of unfinished idempotency records found by claims.", ages, operation, claimResults)
	t.run = m.histogram("quorumlock.idempotency.run.duration", "Execution time of idempotent operations.", work, operation, reasons)
	t.reconciliations = m.counter("quorumlock.idempotency.reconciliations", "{reconciliation}", "Attempts to determine the outcome of an interrupted operation.", operation, verdicts)
	t.store = m.histogram("quorumlock.idempotency.store.duration", "Duration of idempotency store calls, including retries.", quick, steps, reasons)
	t.unknown = newUnknownGauge(m.gauge("quorumlock.idempotency.unknown", "{record}", "Idempotency records with an unknown outcome, as of the last sweep."), operation)

	t.decisions = m.lazyCounter("quorumlock.submit.decisions", "{request}", "Requests handled by SubmitOnce, by decision.")
	t.jobAge = m.observedSeconds("quorumlock.job.success.age", "Time since the last success of a watched job.")
	t.jobMaxAge = m.observedSeconds("quorumlock.job.success.max_age", "Age of the last success at which a watched job is overdue.")
	return t, errors.Join(m.errs...)
}

// Histogram bucket boundaries, in seconds.
var (
	work  = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}
	left  = []float64{0, .01, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}
	quick = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5}
	ages  = []float64{.1, 1, 5, 15, 60, 300, 1800, 3600, 21600, 86400}
)

// other is the fallback attribute value for unrecognized keys, errors, steps
// and routes.
const other = "_OTHER"

// newClasses validates names and returns them sorted longest first. Errors
// refer to the given Config field.
func newClasses(field string, names []string) (classes, error) {
	seen := map[string]bool{}
	for i, name := range names {
		switch {
		case name == "":
			return nil, fmt.Errorf("telemetry: Config.%s: class %d of %d is empty and would match every key", field, i+1, len(names))
		case name == other:
			return nil, fmt.Errorf("telemetry: Config.%s: %s is reserved for keys that match no class", field, other)
		case seen[name]:
			return nil, fmt.Errorf("telemetry: Config.%s: %q is listed twice", field, name)
		}
		seen[name] = true
	}
	return sorted(names), nil
}

// attrs is a possibly empty set of attributes.
type attrs = []attribute.KeyValue

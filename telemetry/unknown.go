package telemetry

import (
	"context"
	"slices"
	"sync"

	"go.opentelemetry.io/otel/metric"

	"github.com/quorumlock/quorumlock/idempotency"
)

// Swept records r.Unknown as the number of records with an unknown outcome for
// operation. That is only a lower bound, because a report covers only the
// records that were due in one sweep.
//
// A Guard that uses the hooks from [Telemetry.Idempotency] records the full
// count itself. Calling Swept after its sweeps is unnecessary but harmless.
func (t *Telemetry) Swept(ctx context.Context, operation string, r idempotency.SweepReport) {
	u := t.unknown
	u.mu.Lock()
	defer u.mu.Unlock()
	if slices.Contains(u.reports[:], r) {
		r.Unknown = 0 // already counted, under each record's own operation
	}
	class := t.operations.of(operation)
	u.classes[class].reported.set(operation, r.Unknown)
	u.record(ctx, class)
}

func (t *Telemetry) swept(e idempotency.SweepEvent) {
	u := t.unknown
	u.mu.Lock()
	defer u.mu.Unlock()
	copy(u.reports[1:], u.reports[:])
	u.reports[0] = e.Report
	changed := make([]bool, len(u.classes))
	for operation, n := range e.Unknown {
		class := t.operations.of(operation)
		u.classes[class].counted.set(operation, n)
		changed[class] = true
	}
	// After the first sweep, leave the other classes alone: a Telemetry that
	// shares the meter provider may be recording them.
	for class := range u.classes {
		if changed[class] || !u.started {
			u.record(e.Context, class)
		}
	}
	u.started = true
}

// An unknownGauge reports the records with an unknown outcome, by class. It keeps
// a count for each operation, because several Guards can contribute to a class.
type unknownGauge struct {
	gauge metric.Int64Gauge
	as    []metric.MeasurementOption // by class

	mu      sync.Mutex // guards the fields below
	classes []unknownClass
	started bool                         // whether a SweepEvent has arrived
	reports [100]idempotency.SweepReport // of the latest SweepEvents, newest first
}

type unknownClass struct {
	counted  operationCounts // from the Swept hook
	reported operationCounts // from Telemetry.Swept
}

func newUnknownGauge(g metric.Int64Gauge, operations []attrs) *unknownGauge {
	return &unknownGauge{gauge: g, as: combined([][]attrs{operations}), classes: make([]unknownClass, len(operations))}
}

// record sets the gauge of class to the sum over its operations. If an operation has both
// kinds of count, they may cover the same records, so only the higher one is added.
func (u *unknownGauge) record(ctx context.Context, class int) {
	c := u.classes[class]
	total := 0
	for _, n := range c.counted {
		total += n
	}
	for operation, n := range c.reported {
		total += max(0, n-c.counted[operation])
	}
	u.gauge.Record(ctx, int64(total), u.as[class])
}

// operationCounts holds the nonzero counts of a class's operations. Zeros are
// dropped because the number of operation names is unbounded.
type operationCounts map[string]int

func (c *operationCounts) set(operation string, n int) {
	if n == 0 {
		delete(*c, operation)
		return
	}
	if *c == nil {
		*c = operationCounts{}
	}
	(*c)[operation] = n
}

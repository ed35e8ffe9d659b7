package telemetry

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// A maker creates instruments and collects any errors.
type maker struct {
	meter metric.Meter
	errs  []error
}

func (m *maker) note(err error) {
	if err != nil {
		m.errs = append(m.errs, err)
	}
}

// combined returns a measurement option for each element of the Cartesian
// product of sets, with the last set varying fastest. Precomputing the options
// avoids allocations when recording and bounds the number of series.
func combined(sets [][]attrs) []metric.MeasurementOption {
	all := []attrs{nil}
	for _, set := range sets {
		var longer []attrs
		for _, before := range all {
			for _, more := range set {
				longer = append(longer, append(before[:len(before):len(before)], more...))
			}
		}
		all = longer
	}
	options := make([]metric.MeasurementOption, len(all))
	for i, a := range all {
		options[i] = metric.WithAttributeSet(attribute.NewSet(a...))
	}
	return options
}

// A histogram records durations in seconds, with up to two attributes.
type histogram struct {
	metric.Float64Histogram
	as    [][]metric.RecordOption
	width int // number of values of the last attribute
}

func (m *maker) histogram(name, what string, boundaries []float64, sets ...[]attrs) histogram {
	i, err := m.meter.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(what), metric.WithExplicitBucketBoundaries(boundaries...))
	m.note(err)
	h := histogram{Float64Histogram: i, width: len(sets[len(sets)-1])}
	for _, o := range combined(sets) {
		h.as = append(h.as, []metric.RecordOption{o})
	}
	return h
}

func (h histogram) record(ctx context.Context, d time.Duration, first, second int) {
	h.Record(ctx, d.Seconds(), h.as[first*h.width+second]...)
}

// A tally is a counter with up to two attributes. All of its series are
// initialized to 0. Prometheus sees no increase in a series that first appears
// at 1, so alerts would otherwise miss the first event.
type tally struct {
	adder
	as    [][]metric.AddOption
	width int // number of values of the last attribute
}

// An adder is an Int64Counter or an Int64UpDownCounter.
type adder interface {
	Add(ctx context.Context, n int64, as ...metric.AddOption)
}

func newTally(a adder, sets [][]attrs) tally {
	t := tally{adder: a, width: len(sets[len(sets)-1])}
	for i, o := range combined(sets) {
		t.as = append(t.as, []metric.AddOption{o})
		t.add(context.Background(), 0, i)
	}
	return t
}

func (t tally) add(ctx context.Context, n, first int) { t.Add(ctx, int64(n), t.as[first]...) }

func (t tally) count(ctx context.Context, first, second int) {
	t.Add(ctx, 1, t.as[first*t.width+second]...)
}

func (m *maker) counter(name, unit, what string, sets ...[]attrs) tally {
	i, err := m.meter.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(what))
	m.note(err)
	return newTally(i, sets)
}

func (m *maker) upDown(name, unit, what string, sets ...[]attrs) tally {
	i, err := m.meter.Int64UpDownCounter(name, metric.WithUnit(unit), metric.WithDescription(what))
	m.note(err)
	return newTally(i, sets)
}

func (m *maker) gauge(name, unit, what string) metric.Int64Gauge {
	i, err := m.meter.Int64Gauge(name, metric.WithUnit(unit), metric.WithDescription(what))
	m.note(err)
	return i
}

// observedSeconds returns a gauge whose values come from callbacks.
func (m *maker) observedSeconds(name, what string) metric.Float64ObservableGauge {
	i, err := m.meter.Float64ObservableGauge(name, metric.WithUnit("s"), metric.WithDescription(what))
	m.note(err)
	return i
}

// lazyCounter returns a counter whose series are created on first use.
func (m *maker) lazyCounter(name, unit, what string) metric.Int64Counter {
	i, err := m.meter.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(what))
	m.note(err)
	return i
}

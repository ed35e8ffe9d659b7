package telemetry

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

// unknownAge is the age, in seconds, of a success that is not known. Some exporters reject infinity.
const unknownAge = 1e9

// WatchJob reports the age of a job's last success, together with maxAge, the age at which the
// alert JobOverdue fires. The job is that of [jobs.Once] or [jobs.Ensure] with key, on any host that
// shares l's nodes and prefix. Until a success is known, the age is 1e9 seconds.
//
// WatchJob calls [jobs.Status] every 10 seconds; during an outage, the age keeps growing. It blocks
// until ctx is done, and returns an error only if an argument is invalid.
func (t *Telemetry) WatchJob(ctx context.Context, l *redlock.Locker, key string, maxAge time.Duration) error {
	if maxAge <= 0 {
		return fmt.Errorf("telemetry: job %q: maxAge is %v: must be positive%.0w", key, maxAge, redlock.ErrInvalid)
	}
	var last atomic.Pointer[time.Time]
	name := metric.WithAttributes(attribute.String("quorumlock.job", key))
	callback, err := t.meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		age := unknownAge
		if success := last.Load(); success != nil {
			age = time.Since(*success).Seconds()
		}
		o.ObserveFloat64(t.jobAge, age, name)
		o.ObserveFloat64(t.jobMaxAge, maxAge.Seconds(), name)
		return nil
	}, t.jobAge, t.jobMaxAge)
	if err != nil {
		return err
	}
	defer callback.Unregister()
	for ctx.Err() == nil {
		_, success, err := jobs.Status(ctx, l, key)
		if errors.Is(err, redlock.ErrInvalid) {
			return err
		}
		if !success.IsZero() { // a record that was lost or freed does not undo the success
			last.Store(&success)
		}
		clock.Sleep(ctx, clock.System{}, auditInterval)
	}
	return nil
}

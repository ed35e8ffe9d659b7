package idempotency

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// A Config configures a [Guard] from [New]. The zero value is valid, but most
// programs set three fields:
//
//   - Reconciler finds out whether an interrupted operation took effect.
//   - Retention is how long retries receive the stored result.
//   - Trace reports outcomes to logs and metrics.
//
// A transactional Guard takes a pgstore.TxConfig instead.
type Config struct {
	// Lease is how long an execution owns its record without renewal, measured
	// on the store's clock. It determines how soon a retry can take over after
	// a crash. The Guard renews the lease every Lease/3. Lease must exceed the
	// longest wait for a store connection. If zero, 15 seconds is used.
	Lease time.Duration

	// Retention is how long a record is kept after its owner's last write, and
	// therefore how long retries receive the stored result. It should cover
	// client timeouts and retries by gateways, queues and users. Once the
	// record expires, the same key starts a new operation. It must be at least
	// ExecTimeout plus Lease, and exceed UnknownRetry. If zero, 24 hours is used.
	Retention time.Duration

	// ExecTimeout limits the duration of an execution, including any call to the Reconciler. When
	// it elapses, lease renewal stops and the execution's context is canceled with a cause that
	// wraps [context.DeadlineExceeded]. If zero, 30 seconds is used.
	ExecTimeout time.Duration

	// Reconciler determines whether an interrupted or failed operation took
	// effect, before the operation is executed again. If nil, such operations
	// are marked UNKNOWN and must be resolved manually with [Guard.Resolve].
	// For operations that are safe to repeat, use [RunAgain].
	Reconciler Reconciler

	// UnknownRetry is the delay between attempts to reconcile an UNKNOWN
	// record. If zero, 30 seconds is used.
	UnknownRetry time.Duration

	// StoreTimeout limits the total duration of a store call, which is tried up to three times. It
	// must be less than Lease; otherwise a reply could arrive after the lease has expired. If zero,
	// the smaller of 2 seconds and Lease/2 is used.
	StoreTimeout time.Duration

	// MaxResponse is the maximum size in bytes of a stored response. For a
	// larger response, only a completion marker is stored; see
	// [Result.Tombstone]. If zero, 1 MiB is used.
	MaxResponse int

	// Holder is a human-readable name for this process, stored in the records
	// it claims. If empty, the host name and process ID are used.
	Holder string

	// Seal encrypts stored responses. Once it is set, responses that were stored unencrypted cannot
	// be replayed. If nil, responses are not encrypted.
	Seal *Seal

	// Clock is the local time source for renewals and timeouts. Leases always
	// expire by the store's clock. If nil, [clock.System] is used.
	Clock clock.Clock

	// Trace specifies optional hooks for logging and metrics.
	Trace *Trace
}

func (c Config) withDefaults() Config {
	c.Lease = cmp.Or(c.Lease, 15*time.Second)
	c.Retention = cmp.Or(c.Retention, 24*time.Hour)
	c.ExecTimeout = cmp.Or(c.ExecTimeout, 30*time.Second)
	c.UnknownRetry = cmp.Or(c.UnknownRetry, 30*time.Second)
	c.StoreTimeout = cmp.Or(c.StoreTimeout, min(2*time.Second, c.Lease/2))
	c.MaxResponse = cmp.Or(c.MaxResponse, 1<<20)
	if c.Holder == "" {
		host, _ := os.Hostname() // on error, the process ID alone identifies the holder
		c.Holder = fmt.Sprintf("%s/%d", host, os.Getpid())
	}
	c.Holder = sanitizeText(c.Holder)
	if c.Clock == nil {
		c.Clock = clock.System{}
	}
	if c.Trace == nil {
		c.Trace = &Trace{}
	}
	return c
}

// validate returns an error listing all invalid settings. c must have its defaults applied.
func (c Config) validate() error {
	var errs []error
	if c.Lease < 10*time.Millisecond {
		errs = append(errs, invalidf("Config.Lease is %v: want at least 10ms", c.Lease))
	}
	if c.ExecTimeout < 0 {
		errs = append(errs, invalidf("Config.ExecTimeout is %v: want a positive duration", c.ExecTimeout))
	}
	if c.Retention < c.Lease || c.Retention-c.Lease < c.ExecTimeout {
		errs = append(errs, invalidf("Config.Retention is %v: want at least ExecTimeout (%v) plus Lease (%v)", c.Retention, c.ExecTimeout, c.Lease))
	}
	if c.UnknownRetry < time.Millisecond || c.UnknownRetry >= c.Retention {
		errs = append(errs, invalidf("Config.UnknownRetry is %v: want at least 1ms and less than Retention (%v), so that the record does not expire first", c.UnknownRetry, c.Retention))
	}
	if c.StoreTimeout < time.Millisecond || c.StoreTimeout >= c.Lease {
		errs = append(errs, invalidf("Config.StoreTimeout is %v: want at least 1ms and less than Lease (%v)", c.StoreTimeout, c.Lease))
	}
	if c.MaxResponse < 0 {
		errs = append(errs, invalidf("Config.MaxResponse is %d: want a positive size, or 0 for the default", c.MaxResponse))
	}
	return errors.Join(errs...)
}

// defaultRetry returns the policy for store calls whose outcome matters: 3 tries in StoreTimeout.
func (c *Config) defaultRetry() storecall.Policy {
	return storecall.Policy{Tries: 3, Timeout: c.StoreTimeout}
}

// replyGrace returns how long to wait for a store call after its context is done: little beside leaseMargin.
func (c *Config) replyGrace() time.Duration { return min(50*time.Millisecond, leaseMargin(c.Lease)/2) }

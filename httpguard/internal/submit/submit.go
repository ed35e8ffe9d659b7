// Package submit is the mechanism of httpguard.SubmitOnce. It names a request's lock (key.go), lets
// the duplicates in one process share an attempt to take it (coalesce.go), holds it (hold.go), and
// keeps the handler running after a disconnect (disconnect.go).
package submit

import (
	"context"
	"time"
)

// A Gate decides which of several identical requests runs. It is safe for concurrent use.
type Gate struct {
	// TryAcquire and Remaining are the methods of an httpguard.Locker, whose leases last for TTL plus Margin.
	TryAcquire func(ctx context.Context, key string) (Lease, error)
	Remaining  func(ctx context.Context, key string) time.Duration

	TTL                        time.Duration // see httpguard.SubmitConfig
	Window, Renew, RequireLock bool          // see httpguard.SubmitConfig
	Margin                     time.Duration // lets a lease outlast its Window
	Automatic                  bool          // neither TTL nor Renew was set, so a lock outlasts both its handler and a double click

	attempts attemptTable // lets duplicates in this process share one lock attempt
}

// A Lease is a held lock; see httpguard.Lease.
type Lease interface {
	KeepAlive()
	Release(ctx context.Context) error
}

// A Decision converts to an httpguard.Decision, which documents the values. Keep both in one order.
type Decision uint8

const (
	Admitted Decision = iota
	Refused
	Bypassed
	Unavailable
	Abandoned
)

// An Admission is a Gate's decision whether a request may run, with its cause.
type Admission struct {
	Decision
	Err   error     // why the lock was not acquired, or nil
	Until time.Time // if Refused, when the conflicting lease may expire
}

// Package rival is the locks that are measured, ours among them, each as its own
// users would have it: its defaults, connections of its own, and nothing around it.
package rival

import (
	"context"
	"runtime/debug"
	"time"

	"github.com/quorumlock/quorumlock/fence"
)

// A Lock is an implementation. As JSON its field names stay what they are.
type Lock struct {
	Name   string `json:"name"`
	Title  string `json:"title"`  // for people
	Module string `json:"module"` // whose version counts
	Single bool   `json:"-"`      // it uses one node, the first
	Renews bool   `json:"-"`      // its leases are Known, and its Trace says when they are renewed
	Setup  string `json:"setup"`  // what differs from its defaults, and which matter

	Does    []string `json:"promises"`
	DoesNot []string `json:"does_not_promise"` // though another here does

	open func(Site) (Locker, error)
}

// A Site is where locks are to be.
type Site struct {
	URLs   []string      // of the nodes
	Prefix string        // of all keys
	Lead   time.Duration // how far a node's timers may run ahead
	TTL    time.Duration // 0: the implementation's own
	Fresh  bool          // the nodes may have just been started, and do not restart: the operator's word
	Trace  Trace         `json:"-"`
}

// A Trace is told what an implementation would otherwise keep to itself. Its
// funcs may be nil, and are called from many goroutines.
type Trace struct {
	Renewed func(key string, err error) // a renewal has ended; the key is without the site's prefix
	Lost    func()                      // a lease has ended other than by a release
}

// A Locker is an implementation at work. Acquire waits until it has the lock or
// ctx ends, though some look at ctx seldom.
type Locker interface {
	Acquire(ctx context.Context, key string) (Lease, error)
	Close(ctx context.Context) error
}

// A Lease is a lock that is held.
type Lease interface {
	Release(ctx context.Context) error
}

// A Trier is a Locker that can try once, without waiting for whoever has the lock.
type Trier interface {
	TryAcquire(ctx context.Context, key string) (Lease, error)
}

// Known is a lease that knows how it is, as a redlock.Lease does, and can be renewed
// until it is released.
type Known interface {
	Lease
	Context() context.Context
	Remaining() time.Duration
	Fence() fence.Token
	KeepAlive()
}

// Open connects an implementation to the nodes of a site.
func (l Lock) Open(s Site) (Locker, error) {
	if l.Single {
		s.URLs = s.URLs[:1]
	}
	return l.open(s)
}

// Version is that of a module that this program was built with; (devel) is a working copy,
// as the repository's workspace uses it.
func Version(module string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == module {
				return m.Version
			}
		}
	}
	return "unknown"
}

// All are the implementations there are, ours first.
var All = []Lock{quorumLock, fencedLock, redsyncLock, redislockLock, rueidisLock, redsyncFailFastLock}

// Named is the implementation with a name.
func Named(name string) (Lock, bool) {
	for _, l := range All {
		if l.Name == name {
			return l, true
		}
	}
	return Lock{}, false
}

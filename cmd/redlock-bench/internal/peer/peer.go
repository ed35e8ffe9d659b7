// Package peer adapts the benchmarked lock libraries, including quorumlock, to a common interface.
// A [Library] is opened on a [Site], which names the nodes, to get a [Locker]. Each runs as it
// would in an application: with its own connections, no extra layers, and its defaults except as
// noted in [Library.Setup].
package peer

import (
	"context"
	"runtime/debug"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// A Library describes a lock library and its configuration. Its JSON field names are stable.
type Library struct {
	Name   string `json:"name"`   // identifier used in flags and JSON
	Title  string `json:"title"`  // display name
	Module string `json:"module"` // Go module whose version is reported
	Single bool   `json:"-"`      // whether the library uses only the first node
	Renews bool   `json:"-"`      // whether leases implement RenewableLease and call Site.Trace
	Setup  string `json:"setup"`  // relevant defaults and all non-default settings

	// Commands lists what an ACL must permit besides SET, GET, MGET, DEL, PTTL,
	// PEXPIRE, EVAL and EVALSHA, in ACL notation. It omits the needs of Config.Fair.
	Commands []string `json:"-"`

	Does    []string `json:"promises"`         // guarantees that the library provides
	DoesNot []string `json:"does_not_promise"` // notable guarantees that it lacks

	pooled bool                       // whether each call occupies a connection of a go-redis pool
	open   func(Site) (Locker, error) // creates a client; called by Open
}

// A Site specifies the nodes and settings with which to open a [Library].
type Site struct {
	URLs   []string      // one URL per node
	Prefix string        // prepended to every key
	Lead   time.Duration // how early a node may expire a key; added to quorumlock's drift allowance
	TTL    time.Duration // lock TTL; if zero, as in Library.Setup. Raises quorumlock's MaxTTL if necessary
	Trace  Trace         `json:"-"` // hooks for renewed and lost leases; used only if Library.Renews

	Certificates redisaddr.Certificates // for the URLs with TLS

	PoolSize int   // connections per node that redsync and redislock open in advance; if zero, go-redis's default pool
	Down     []int // indexes in URLs of unavailable nodes, to which no connections are opened in advance

	NodeTimeout       time.Duration // quorumlock's limit on the wait for replies; if zero, as in Library.Setup
	AllowUnidentified bool          // lets quorumlock use nodes that report no server ID, as when INFO is denied
	Durable           bool          // sets quorumlock's Config.DurableNodes
	BestEffort        bool          // sets quorumlock's Config.BestEffort
}

// A Trace is a set of hooks for lease events. Any hook may be nil. Hooks may be called concurrently.
type Trace struct {
	Renewed func(key string, err error) // called after each renewal attempt that no release interrupts; key excludes Site.Prefix
	Lost    func()                      // called when a lease ends without being released
}

// A Locker is a client of a lock library. It is safe for concurrent use.
type Locker interface {
	// Acquire blocks until it acquires key, fails, or ctx is done. Some
	// libraries are slow to notice cancellation.
	Acquire(ctx context.Context, key string) (Lease, error)
	// Close closes the client's connections.
	Close(ctx context.Context) error
}

// A Lease is a held lock.
type Lease interface {
	// Release releases the lock.
	Release(ctx context.Context) error
}

// A Trier is a [Locker] that supports acquiring without waiting.
type Trier interface {
	// TryAcquire acquires key, or returns an error if it is held.
	TryAcquire(ctx context.Context, key string) (Lease, error)
}

// A RenewableLease is a [Lease] that, like redlock.Lease, reports its state and can renew itself.
type RenewableLease interface {
	Lease
	// Context returns a context that is canceled when the lease ends.
	Context() context.Context
	// Remaining returns the lease's remaining validity.
	Remaining() time.Duration
	// Fence returns the fencing token, or zero if fencing is disabled.
	Fence() fence.Token
	// KeepAlive renews the lease in the background until it is released or lost.
	KeepAlive()
}

// Open returns a client for the nodes of s, or for only the first node if
// l.Single is true. The caller must close the client. Unless s.BestEffort is set, quorumlock
// quarantines the nodes that have no marker key under s.Prefix.
func (l Library) Open(s Site) (Locker, error) {
	s.URLs = l.Uses(s.URLs)
	return l.open(s)
}

// Uses returns those of urls on which l locks.
func (l Library) Uses(urls []string) []string {
	if l.Single {
		return urls[:1]
	}
	return urls
}

// Version returns the version of a module that this program depends on. It returns "(devel)" for a
// workspace module and "unknown" if the build information does not list the module.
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

// All lists the supported libraries, starting with quorumlock.
var All = []Library{
	quorumlockLibrary, fencedLibrary, fairLibrary, singleNodeLibrary,
	redsyncLibrary, redsyncFailFastLibrary, redislockLibrary, rueidisLibrary, rueidisDefaultLibrary,
}

// Named returns the entry of [All] with the given name and reports whether it exists.
func Named(name string) (Library, bool) {
	for _, l := range All {
		if l.Name == name {
			return l, true
		}
	}
	return Library{}, false
}

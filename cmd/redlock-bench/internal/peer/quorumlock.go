package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/internal/admin"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock"
)

// quorumlock's defaults for several nodes. They are passed explicitly, so that the reported
// settings are the ones in use.
const (
	quorumlockTTL         = 10 * time.Second
	quorumlockMaxTTL      = 30 * time.Second
	quorumlockNodeTimeout = 500 * time.Millisecond
)

// quarantinePromise is the guarantee that Config.BestEffort gives up.
const quarantinePromise = "quarantine after a restart, flush, failover or clock jump"

var quorumlockLibrary = Library{
	Name: "quorumlock", Title: "quorumlock", Module: "github.com/quorumlock/quorumlock", Renews: true,
	Setup: fmt.Sprintf("defaults for several nodes: TTL %v, NodeTimeout %v. Any marker keys are written in advance.", quorumlockTTL, quorumlockNodeTimeout),
	Does: []string{
		"a quorum of nodes",
		"no delay from a dead or hung minority",
		"FIFO order within a client",
		"context canceled before the lease expires",
		quarantinePromise,
	},
	DoesNot: []string{"FIFO order across clients"},
	open:    func(s Site) (Locker, error) { return Dialer(s.Certificates)(s.URLs, s.QuorumConfig()) },
}

// FencedName is the name of quorumlock with Config.Fenced.
const FencedName = "quorumlock-fenced"

var fencedLibrary = Library{
	Name: FencedName, Title: "quorumlock, fenced", Module: quorumlockLibrary.Module, Renews: true,
	Setup:    "quorumlock's settings, plus Fenced",
	Commands: []string{"exists", "time"},
	Does:     append([]string{"fencing tokens that increase with each lease"}, quorumlockLibrary.Does...),
	DoesNot:  quorumlockLibrary.DoesNot,
	open: func(s Site) (Locker, error) {
		cfg := s.QuorumConfig()
		cfg.Fenced = true
		return Dialer(s.Certificates)(s.URLs, cfg)
	},
}

// FairName is the name of quorumlock with Config.Fair.
const FairName = "quorumlock-fair"

var fairLibrary = Library{
	Name: FairName, Title: "quorumlock, fair", Module: quorumlockLibrary.Module, Renews: true,
	Setup:   "quorumlock's settings, plus Fair",
	Does:    append([]string{"clients served in order of arrival", "notification of the next waiter"}, quorumlockLibrary.Does...),
	DoesNot: []string{"order during faults", "a turn for clients without Fair"},
	open: func(s Site) (Locker, error) {
		cfg := s.QuorumConfig()
		cfg.Fair = true
		return Dialer(s.Certificates)(s.URLs, cfg)
	},
}

// SingleName is the name of quorumlock on only the first node.
const SingleName = "quorumlock-single"

var singleNodeLibrary = Library{
	Name: SingleName, Title: "quorumlock, one node", Module: quorumlockLibrary.Module, Renews: true, Single: true,
	Setup:   "quorumlock's settings, on one node",
	Does:    []string{"FIFO order within a client", "context canceled before the lease expires", quarantinePromise},
	DoesNot: append([]string{"locks while its node is down"}, quorumlockLibrary.DoesNot...),
	open:    quorumlockLibrary.open,
}

// IsQuorumlock reports whether l is quorumlock, in any configuration, rather than another library.
func (l Library) IsQuorumlock() bool { return l.Module == quorumlockLibrary.Module }

// WithBestEffort returns l as it must be described if Site.BestEffort is set.
func (l Library) WithBestEffort() Library {
	if l.IsQuorumlock() {
		l.Setup = "BestEffort; otherwise " + l.Setup
		l.Does = slices.DeleteFunc(slices.Clone(l.Does), func(promise string) bool { return promise == quarantinePromise })
		l.DoesNot = append([]string{quarantinePromise}, l.DoesNot...)
	}
	return l
}

// QuorumConfig returns the Config with which quorumlock runs on s, before a Library adds an option such as Fenced.
func (s Site) QuorumConfig() redlock.Config {
	return redlock.Config{
		TTL:          cmp.Or(s.TTL, quorumlockTTL),
		MaxTTL:       max(s.TTL, quorumlockMaxTTL),
		NodeTimeout:  cmp.Or(s.NodeTimeout, quorumlockNodeTimeout),
		KeyPrefix:    s.Prefix,
		DurableNodes: s.Durable,
		Drift:        Drift(s.Lead),
		Trace:        s.Trace.toRedlockTrace(),

		AllowUnidentified: s.AllowUnidentified,
		BestEffort:        s.BestEffort,
	}
}

// Drift returns the default clock drift allowance, increased by lead for nodes that may expire keys that early.
func Drift(lead time.Duration) clock.Drift { return clock.Drift{Slack: 2*time.Millisecond + lead} }

// quorumlockLocker adapts a [redlock.Locker] to [Locker] and [Trier].
type quorumlockLocker struct{ *redlock.Locker }

// Dial calls [redlock.Dial] and returns the result as a [Locker] that also implements [Trier].
func Dial(urls []string, c redlock.Config) (Locker, error) {
	return Dialer(redisaddr.Certificates{})(urls, c)
}

// Dialer returns a function that opens a quorumlock [Locker] on urls, and uses certs for TLS.
func Dialer(certs redisaddr.Certificates) func(urls []string, c redlock.Config) (Locker, error) {
	return func(urls []string, c redlock.Config) (Locker, error) {
		l, err := admin.Dial(urls, certs, c)
		if err != nil {
			return nil, err
		}
		return quorumlockLocker{l}, nil
	}
}

func (q quorumlockLocker) Acquire(ctx context.Context, key string) (Lease, error) {
	return orNil(q.Locker.Acquire(ctx, key))
}

func (q quorumlockLocker) TryAcquire(ctx context.Context, key string) (Lease, error) {
	return orNil(q.Locker.TryAcquire(ctx, key))
}

// orNil converts l to a Lease. On error, it returns a nil interface rather than one that holds a nil pointer.
func orNil(l *redlock.Lease, err error) (Lease, error) {
	if err != nil {
		return nil, err
	}
	return l, nil
}

// toRedlockTrace returns a redlock.Trace that passes extend and loss events to the hooks of t.
func (t Trace) toRedlockTrace() *redlock.Trace {
	var to redlock.Trace
	if t.Renewed != nil {
		to.Extended = func(e redlock.ExtendEvent) { t.Renewed(e.Key, e.Err) }
	}
	if t.Lost != nil {
		to.Lost = func(redlock.LostEvent) { t.Lost() }
	}
	return &to
}

package redlock

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// Locker acquires locks on a fixed set of nodes. It is made once per process
// and set of nodes, used concurrently, and closed at the end.
type Locker struct {
	*core
	ttl         time.Duration
	nodeTimeout time.Duration
}

// core is what all views of a Locker share.
//
// Where mutexes are held together, they are taken in this order: the watchdog's or the queue's,
// a lease's, a lane's. lifetime.stateMu, a round's and the electorate's are taken last.
type core struct {
	cfg      Config
	clock    clock.Clock
	trace    *Trace
	lanes    []*lane.Lane
	queue    *turn.Queue
	watchdog *watchdog
	waiters  *waiters
	voters   *protocol.Electorate

	group    errgroup.Group // every goroutine of the Locker; Close waits for it
	hooks    pool           // calls Trace.Lost
	renewals pool
	cancel   context.CancelCauseFunc
	ready    chan struct{} // closed when a quorum of lanes is connected, or can't be at first
	lifetime

	mu  sync.Mutex // guards what follows
	met quorum.Ballot
}

// New returns a Locker on nodes, which must be the same for all clients that
// exclude each other. One node is a lock on that node alone, an even number
// tolerates no more failures than the odd one below it, and 3 or 5 are usual.
//
// New connects in the background. It does not fail because nodes are down, or may
// not vote: a Locker made during an outage works when it is over, and one made when
// all nodes have just been started, when they are out of quarantine. It returns
// ErrInvalid for settings that cannot work.
func New(nodes []Node, cfg Config) (*Locker, error) {
	cfg = cfg.withDefaults()
	if err := errors.Join(checkNodes(nodes), cfg.validate()); err != nil {
		return nil, err
	}
	// The Locker's own life: it ends with Close, not with any caller's context.
	ctx, cut := context.WithCancelCause(context.Background())
	c := &core{
		cfg:      cfg,
		clock:    cfg.Clock,
		trace:    cfg.Trace,
		queue:    turn.NewQueue(),
		watchdog: newWatchdog(cfg.Clock),
		waiters:  newWaiters(cfg.Clock),
		cancel:   cut,
		ready:    make(chan struct{}),
		lifetime: newLifetime(),
		met:      quorum.NewBallot(len(nodes)),
	}
	c.hooks = pool{group: &c.group, limit: 1}
	c.renewals = pool{group: &c.group, limit: maxRenewals}
	nodeTimeout, _ := cfg.nodeTimeout(cfg.TTL) // validated above
	var names []string
	for i, n := range nodes {
		name, hooks := n.String(), &pool{group: &c.group, limit: 1}
		names = append(names, name)
		c.lanes = append(c.lanes, lane.New(n, lane.Config{
			Clock: c.clock,
			Drift: cfg.Drift,
			Late:  nodeTimeout,
			Stall: max(2*nodeTimeout, min(250*time.Millisecond, cfg.TTL/10)),
			Limit: max(min(cfg.MaxTTL, 5*time.Second), 2*nodeTimeout),

			Admit: func(p Peer, now clock.Instant) error { return c.voters.Admit(i, p, now) },
			Changed: func(up bool, why error) {
				c.recordFirstConnect(i, up)
				hooks.submit(func() { c.trace.nodeChanged(NodeEvent{Node: name, Up: up, Err: why}) })
			},
		}))
	}
	c.voters = protocol.NewElectorate(names, cfg.votingRules(), c.clock.Now())
	for _, l := range c.lanes {
		c.group.Go(func() error { l.Run(ctx); return nil })
	}
	c.group.Go(func() error { c.watchdog.run(c.idle); return nil })
	c.group.Go(func() error { c.waiters.run(c.idle); return nil })
	return &Locker{core: c, ttl: cfg.TTL, nodeTimeout: nodeTimeout}, nil
}

// WithTTL returns a view of the Locker with another TTL. It shares everything
// else, Close included. It returns ErrInvalid under New's rules for
// Config.TTL and Config.NodeTimeout.
func (l *Locker) WithTTL(ttl time.Duration) (*Locker, error) {
	if err := l.cfg.checkTTL("ttl", ttl); err != nil {
		return nil, err
	}
	nodeTimeout, err := l.cfg.nodeTimeout(ttl)
	if err != nil {
		return nil, err
	}
	for _, lane := range l.lanes {
		lane.Expect(nodeTimeout)
	}
	return &Locker{core: l.core, ttl: ttl, nodeTimeout: nodeTimeout}, nil
}

// recordFirstConnect notes a lane's first connection, or its first failure to connect: a ballot takes no
// second vote.
func (c *core) recordFirstConnect(i int, up bool) {
	vote := quorum.Unsent
	if up {
		vote = quorum.Granted
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.met.Outcome()
	if c.met.Cast(i, vote) != quorum.Open && before == quorum.Open {
		close(c.ready)
	}
}

func (c *core) prefixedKey(key string) string { return c.cfg.KeyPrefix + key }

// nodeError is why node i does not count at the moment, or nil.
func (c *core) nodeError(i int, now clock.Instant) error {
	if err := c.lanes[i].Standing(now); err != nil {
		return err
	}
	if why := c.voters.Quarantined(i, now, now); why != nil {
		return why
	}
	return nil
}

package redlock

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// A Locker acquires locks on a fixed set of nodes. It is safe for concurrent
// use. Create one per process and node set with [New] or [Dial], and call
// [Locker.Close] when it is no longer needed.
type Locker struct {
	*core
	ttl         time.Duration
	nodeTimeout time.Duration
	fenced      bool // Config.Fenced, unless WithoutFencing cleared it
	shared      bool // leases are shared; see asReader
}

// core is the state that a Locker shares with those derived from it by WithTTL
// and WithoutFencing.
//
// Lock order: the watchdog's or the queue's mutex, then a lease's, then that of
// a lane (a node's queue of operations). lifetime.stateMu and the mutexes of
// rounds, of the listener and of core.voters come last.
type core struct {
	cfg      Config
	clock    clock.Clock
	trace    *Trace
	nodes    *round.Nodes
	audited  []Node // the nodes as Audit queries them, in the same order
	queue    *turn.Queue
	listener *fair.Listener // nil without Config.Fair
	watchdog *watchdog
	voters   *protocol.Electorate

	group    errgroup.Group // every goroutine of the Locker; Close waits for it
	hooks    pool           // calls Trace.Lost
	renewals pool
	cancel   context.CancelCauseFunc
	ready    chan struct{} // closed once the first connection attempts reach or rule out a quorum
	lifetime

	mu            sync.Mutex    // guards firstConnects
	firstConnects quorum.Ballot // result of each lane's first connection attempt
}

// New returns a Locker that uses nodes. All clients that share locks must use
// the same nodes. Three nodes tolerate one failure, and five tolerate two. A
// single node works but tolerates none, and an even number tolerates no more
// than the odd number below it.
//
// New connects in the background, and succeeds even if nodes are down or cannot
// vote. The Locker starts working once a majority is reachable and out of
// quarantine. If nodes or cfg is invalid, the error wraps [ErrInvalid].
func New(nodes []Node, cfg Config) (*Locker, error) {
	cfg, nodes, err := prepare(nodes, cfg)
	if err != nil {
		return nil, err
	}
	// Only Close cancels this context.
	ctx, cut := context.WithCancelCause(context.Background())
	c := &core{
		cfg:           cfg,
		clock:         cfg.Clock,
		trace:         cfg.Trace,
		queue:         turn.NewQueue(),
		watchdog:      newWatchdog(cfg.Clock),
		voters:        protocol.NewElectorate(nodeNames(nodes), cfg.votingRules(), cfg.Clock.Now()),
		cancel:        cut,
		ready:         make(chan struct{}),
		lifetime:      newLifetime(),
		firstConnects: quorum.NewBallot(len(nodes)),
	}
	c.hooks = pool{group: &c.group, limit: 1}
	c.renewals = pool{group: &c.group, limit: maxRenewals}
	nodeTimeout, _ := cfg.nodeTimeout(cfg.TTL) // validated above
	for _, n := range nodes {
		c.audited = append(c.audited, redisnode.ForAudits(n, cfg.Fenced))
	}
	c.nodes = round.NewNodes(nodes, round.Config{
		Clock: c.clock, Voters: c.voters, MaxTTL: cfg.MaxTTL,
		Lane: func(i int) lane.Config { return c.laneConfig(i, nodes[i].String(), nodeTimeout) },
	})
	if cfg.Fair {
		c.queue = turn.NewFairQueue()
		c.listener = fair.NewListener(ctx, fair.Config{
			Nodes: c.nodes, Clock: c.clock, Name: cfg.Name, Backoff: cfg.Backoff, NewToken: newToken,
			Group: &c.group, Closing: c.closing,
		})
	}
	for i := range nodes {
		c.group.Go(func() error { c.nodes.RunLane(ctx, i); return nil })
	}
	c.group.Go(func() error { c.watchdog.run(c.idle); return nil })
	c.group.Go(func() error { c.nodes.RunTimeouts(c.idle); return nil })
	return &Locker{core: c, ttl: cfg.TTL, nodeTimeout: nodeTimeout, fenced: cfg.Fenced}, nil
}

// laneConfig returns the settings for the lane of node i.
func (c *core) laneConfig(i int, name string, nodeTimeout time.Duration) lane.Config {
	cfg, hooks := c.cfg, &pool{group: &c.group, limit: 1}
	config := lane.Config{
		Clock: c.clock,
		Drift: cfg.Drift,
		Late:  nodeTimeout,
		Stall: max(2*nodeTimeout, min(250*time.Millisecond, cfg.TTL/10)),
		Limit: max(min(cfg.MaxTTL, 5*time.Second), 2*nodeTimeout),

		Admit: func(p Peer, now clock.Instant) error { return c.voters.Admit(i, p, now) },
		Changed: func(up bool, why error) {
			c.recordFirstConnect(i, up)
			if up {
				c.listener.Restart(i)
			}
			started := c.voters.NewQuarantine(i, c.clock.Now()) // only a new connection starts one
			hooks.submit(func() {
				c.trace.nodeChanged(NodeEvent{Node: name, Up: up, Err: why})
				c.trace.quarantined(name, started)
			})
		},
	}
	if cfg.Strict {
		config.Verify = func(ctx context.Context, conn Conn) (Conn, error) { return c.verifyMarker(ctx, i, conn) }
	}
	return config
}

// WithTTL returns a Locker that uses ttl for its leases and shares all other
// state with l. Closing either closes both. It returns [ErrInvalid] if [New]
// would reject ttl as Config.TTL, including if it is too short for
// [Config.NodeTimeout].
func (l *Locker) WithTTL(ttl time.Duration) (*Locker, error) {
	if err := l.cfg.checkTTL("ttl", ttl); err != nil {
		return nil, err
	}
	nodeTimeout, err := l.cfg.nodeTimeout(ttl)
	if err != nil {
		return nil, err
	}
	l.nodes.Expect(nodeTimeout)
	derived := *l
	derived.ttl, derived.nodeTimeout = ttl, nodeTimeout
	return &derived, nil
}

// WithoutFencing returns a Locker whose leases have no fencing token, and which
// shares all other state with l. Closing either closes both.
//
// Use it for keys that are locked only once, such as request or job IDs. With
// [Config.Fenced], each of them would leave a fence counter on the nodes for
// [Config.FenceTTL]. Do not use it for keys that are also locked with fencing:
// the leases exclude each other, but one without a token cannot be fenced off.
// If a lease is handed over, call [Locker.TakeOver] without fencing too.
func (l *Locker) WithoutFencing() *Locker {
	derived := *l
	derived.fenced = false
	return &derived
}

// recordFirstConnect records whether lane i's first connection attempt
// succeeded. Later calls have no effect, because a ballot ignores repeated
// votes.
func (c *core) recordFirstConnect(i int, up bool) {
	vote := quorum.Unsent
	if up {
		vote = quorum.Granted
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.firstConnects.Outcome()
	if c.firstConnects.Cast(i, vote) != quorum.Open && before == quorum.Open {
		close(c.ready)
	}
}

func (c *core) prefixedKey(key string) string { return c.cfg.KeyPrefix + key }

// A pool starts functions in order on at most limit goroutines, which exit when
// idle. Unlike with errgroup.SetLimit, submitting never blocks, so the watchdog
// and the lanes can use it.
type pool struct {
	group *errgroup.Group // owns the goroutines
	limit int

	mu      sync.Mutex // guards the fields below
	queue   []func()
	workers int
}

func (p *pool) submit(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.workers == p.limit {
		p.queue = append(p.queue, f)
		return
	}
	p.workers++
	p.group.Go(func() error {
		for ; f != nil; f = p.next() {
			f()
		}
		return nil
	})
}

// next returns a worker's next function, or nil if the worker must exit.
func (p *pool) next() (f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		p.queue = nil
		p.workers--
		return nil
	}
	f, p.queue = p.queue[0], p.queue[1:]
	return f
}

// hasBacklog reports whether functions are waiting for a worker.
func (p *pool) hasBacklog() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue) > 0
}

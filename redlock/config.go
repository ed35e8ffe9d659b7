package redlock

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/internal/random"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock/internal/protocol"
)

const (
	maxNodes  = redisaddr.MaxNodes
	maxKeyLen = 1024 // bytes, prefix included
	fenceTTLs = 10   // minimum ratio of FenceTTL to MaxTTL
)

// A Config configures a [Locker]. The zero value is valid and uses the
// defaults.
type Config struct {
	// TTL is how long the nodes keep a lock that is not extended, and therefore
	// how long a crashed holder blocks other clients. If zero, it is 10 s, or
	// MaxTTL if that is shorter.
	//
	// [Locker.Do] renews the lease, so the work may take longer than the TTL. A
	// renewed lease survives a pause or an outage of about half the TTL. Without
	// renewal, allow ten times the 99th-percentile duration of the work.
	TTL time.Duration

	// NodeTimeout limits how long a call waits for replies from a majority. An
	// unresponsive minority delays a call only if the other nodes disagree. If
	// zero, it is TTL/20, at least min(50 ms, TTL/5) and at most 1 s: 500 ms for
	// a TTL of 10 s. With only one node, it is up to TTL/4 and at most 5 s, because
	// no other node can reply instead. A value above TTL/4 is rejected.
	//
	// It must cover scheduling delays in this process, a second round trip if
	// Fenced is set and the nodes' counters differ, and about 25 round trips
	// for simultaneous TryAcquire calls to resolve a split vote.
	NodeTimeout time.Duration

	// MaxTTL is the longest TTL that any client of these nodes may use; longer
	// TTLs are rejected. All clients must use the same value. If zero, it is
	// 30 s. Unless DurableNodes or BestEffort is set, new and restarted nodes are
	// quarantined for about this long, so prefer renewing a short TTL to raising it.
	//
	// If a node can fail over, MaxTTL must exceed the longest TTL in use by the
	// time for which an old master may keep accepting writes; see [FromClient].
	MaxTTL time.Duration

	// MaxHold limits how long a lease is renewed automatically after the caller
	// receives it, so that hung work cannot hold a lock forever. The lease then
	// expires with an [ErrLost] that mentions MaxHold. If zero, there is no
	// limit.
	MaxHold time.Duration

	// Drift bounds how far the clocks of the nodes and this client may diverge
	// during a TTL. That allowance is subtracted from each lease's validity.
	// The zero value allows 1% of the TTL plus 2 ms.
	Drift clock.Drift

	// Backoff returns how long Acquire waits after its nth consecutive failed
	// attempt, counting from 0. It may be called concurrently. A negative
	// result is treated as zero. If nil, [FullJitter] from 2 ms to 250 ms is
	// used.
	//
	// While the lock keeps changing holders, n is capped so that long waiters
	// do not starve. The cap falls from 4 to 2 as other clients overtake the
	// caller. If the key holds 16 KiB or more of application data, Acquire
	// waits at least a second per MiB, up to MaxTTL.
	//
	// With Fair, it applies to the first waiter, in case the holder crashes, and to
	// waiters that cannot be notified. Keep it below 300 ms, or they can miss their turn.
	Backoff func(n int) time.Duration

	// Fenced gives each lease a fencing token, a number greater than that of
	// every earlier lease on the key; see [Lease.Fence]. All clients that write
	// to the same protected resource must set it.
	//
	// Acquiring then runs a script instead of SET, and the nodes store a second
	// key, the fence counter, for each key locked within the last FenceTTL. Use
	// [Locker.WithoutFencing] for keys that need no token.
	Fenced bool

	// FenceTTL is how long a node keeps the fence counter of a key that is no
	// longer being locked. If zero, it is the longer of 24 h and ten times
	// MaxTTL. With Fenced, it must be at least one minute and at least ten
	// times MaxTTL.
	FenceTTL time.Duration

	// DurableNodes asserts that the nodes never lose a granted key in a
	// restart. That requires "appendonly yes", "appendfsync always",
	// "no-appendfsync-on-rewrite no", and disks that honor fsync. The Locker
	// trusts the assertion and counts a restarted node at once, unless it knew
	// the node before the restart and the node now reports no append-only file.
	//
	// If false, a restarted node is quarantined until any lock that it lost
	// must have expired: for MaxTTL plus about a second, and at least 5 s with
	// Fenced. With Strict, DurableNodes does not apply to a node that has lost
	// its marker, or to a Sentinel group or cluster.
	DurableNodes bool

	// AllowUnidentified lets nodes vote even if they do not identify
	// themselves, for example because an ACL or a proxy blocks INFO. For such
	// nodes, the Locker cannot detect restarts, replicas, or two addresses of
	// one server. ElastiCache Serverless, which reports no uptime, then votes at
	// once instead of one quarantine period after each client's first contact.
	//
	// With Strict, it also admits nodes that do not report their eviction policy,
	// and nodes behind a provider's proxy, such as ElastiCache Serverless and Redis
	// Enterprise. Strict then detects a flush, but not eviction, a failover or a
	// restart from a snapshot, each of which can give a lock two holders. A Sentinel
	// group or cluster must still allow INFO.
	AllowUnidentified bool

	// KeyPrefix is prepended to every key stored on the nodes. It must contain a
	// hash tag, as in "{locks}:", for a Redis Cluster that serves as one node, and
	// with Strict for a node that may hide several shards; see AllowUnidentified.
	// With [FromShards], it must not contain "{".
	KeyPrefix string

	// Name identifies this process as the holder of its locks; the host name is
	// a good choice. It is stored on the nodes after the lock token, and other
	// clients see it in errors, votes and inspections. TakeOver replaces the
	// stored name, and Resume keeps it. Name must be printable and at most
	// 128 bytes long. If empty, locks carry no name.
	Name string

	// Clock is the source of time. If nil, [clock.System] is used.
	Clock clock.Clock

	// Trace specifies optional hooks for lock and node events.
	Trace *Trace

	// Strict quarantines a node after a flush, a failover or a forward jump of its
	// clock, and not only after a restart. It excludes nodes that can evict keys,
	// that run a version before Redis 6.2.7, that shorten long TTLs, or that other
	// clients use in a set of an incompatible size; see also AllowUnidentified. Set
	// it in production if a second holder would do harm, and BestEffort otherwise.
	// Sentinel and Cluster require one of the two; see [FromClient].
	//
	// Each node then stores one marker key, KeyPrefix + "quorumlock:marker", which
	// the Locker reads with every batch of requests. A node without a marker is
	// quarantined from the first contact, even if it has run for long: a client cannot
	// tell a first use from a loss of data. Clients without Strict share locks with
	// those that set it, but detect none of these faults.
	Strict bool

	// Fair serves waiting processes in order of arrival and notifies each of its turn,
	// instead of letting them poll. It is required for [Locker.AcquireShared]. The order
	// is advisory: faults can disturb it, and exclusion does not depend on it.
	//
	// The nodes then store a queue for each key that has waiters, and one key named
	// KeyPrefix + "quorumlock:waiting". The first wait opens a second connection to each
	// node, which needs the ACL rules "+publish +subscribe &quorumlock:*". Without them,
	// order still holds, but waiters poll.
	//
	// Set it, with the same KeyPrefix, in all clients of a busy key. Other clients are
	// still excluded, but get no turn while the key has waiters.
	Fair bool

	// Notice is how long before the end of its validity a lease ends and its context is
	// canceled. The key stays on the nodes, so a holder that is cut off has that long to
	// stop before another client can start. If zero or shorter, it is min(10 ms, TTL/50).
	//
	// It can be at most TTL/2. Renewal starts with two thirds of the TTL left, and must
	// succeed before the notice begins: with a TTL of 15 s and a Notice of 5 s, a lease
	// survives an outage of just under 5 s. There is no notice if the key is deleted, and
	// less if the process is paused.
	Notice time.Duration

	// BestEffort states that a rare second holder is acceptable, as when the lock only
	// prevents wasted work. No node is then quarantined, and no marker key is stored.
	// Every master that can run the commands votes, even if it evicts keys, fails over
	// or does not identify itself. Detectable replicas and duplicates still do not.
	//
	// A lock has one holder as long as each node is one master that keeps its keys. After
	// a restart, flush, eviction or failover, another client can acquire a lock that is
	// still held. An earlier lease that has lost its majority ends at its next renewal that
	// reaches all nodes, and at the latest when it expires.
	//
	// BestEffort cannot be combined with Strict, Fenced or DurableNodes. One client that
	// sets it voids exclusion for the keys that it shares with Strict clients.
	BestEffort bool
}

// FullJitter returns an exponential backoff function for [Config.Backoff]. Each
// delay is uniformly random between zero and a ceiling, which starts at first
// and doubles with each failure up to limit. The randomness keeps clients that
// fail together from retrying together.
func FullJitter(first, limit time.Duration) func(n int) time.Duration {
	first, limit = max(first, 1), max(limit, 1)
	return func(n int) time.Duration {
		ceiling := limit
		if n < 62 && first <= limit>>n {
			ceiling = first << n
		}
		return random.N(ceiling) + 1
	}
}

// withDefaults returns c with defaults in place of zero values.
func (c Config) withDefaults() Config {
	if c.MaxTTL == 0 {
		c.MaxTTL = 30 * time.Second
	}
	if c.TTL == 0 {
		c.TTL = min(10*time.Second, c.MaxTTL)
	}
	if c.FenceTTL == 0 {
		c.FenceTTL = max(24*time.Hour, fenceTTLs*c.MaxTTL)
	}
	if c.Backoff == nil {
		c.Backoff = FullJitter(2*time.Millisecond, 250*time.Millisecond)
	}
	if c.Clock == nil {
		c.Clock = clock.System{}
	}
	if c.Trace == nil {
		c.Trace = &Trace{}
	}
	return c
}

// validate returns an error that lists the invalid fields of c, or nil.
// Defaults must already be applied.
func (c Config) validate() error {
	var errs []error
	if err := c.checkTTL("Config.TTL", c.TTL); err != nil {
		errs = append(errs, err)
	} else if timeout, err := c.nodeTimeout(c.TTL); err != nil {
		errs = append(errs, err)
	} else if err := c.checkNotice(c.TTL, timeout); err != nil {
		errs = append(errs, err)
	}
	if c.MaxHold < 0 {
		errs = append(errs, invalidf("Config.MaxHold is %v: must be positive, or 0 for no limit", c.MaxHold))
	}
	if least := max(time.Minute, fenceTTLs*c.MaxTTL); c.Fenced && c.FenceTTL < least {
		errs = append(errs, invalidf("Config.FenceTTL is %v: must be at least %v (the longer of one minute and %d times Config.MaxTTL) so that fence counters outlive leases", c.FenceTTL, least, fenceTTLs))
	}
	if err := c.Drift.Validate(); err != nil {
		errs = append(errs, invalidf("Config.%w", err))
	}
	if len(c.KeyPrefix) >= maxKeyLen {
		errs = append(errs, invalidf("Config.KeyPrefix has %d bytes: the limit is %d, to leave room for a key", len(c.KeyPrefix), maxKeyLen-1))
	}
	if err := checkHolderName(c.Name); err != nil {
		errs = append(errs, err)
	}
	if err := c.checkBestEffort(); err != nil {
		errs = append(errs, err)
	}
	return joinErrors(errs...)
}

// checkBestEffort returns an error if BestEffort is set together with a setting that
// relies on quarantines or replaces them.
func (c Config) checkBestEffort() error {
	switch {
	case !c.BestEffort:
	case c.Strict:
		return invalidf("Config.BestEffort and Config.Strict cannot both be set: keep Strict if a second holder would do harm, and BestEffort otherwise")
	case c.Fenced:
		return invalidf("Config.BestEffort and Config.Fenced cannot both be set: fencing tokens stay in order only with quarantines, so use Strict or unset Fenced")
	case c.DurableNodes:
		return invalidf("Config.BestEffort and Config.DurableNodes cannot both be set: BestEffort quarantines no node anyway, so unset DurableNodes")
	}
	return nil
}

// checkTTL returns an error if ttl is out of range. name is the field or
// parameter to cite in the error.
func (c Config) checkTTL(name string, ttl time.Duration) error {
	switch {
	case c.MaxTTL < time.Millisecond || c.MaxTTL > maxTTLLimit:
		return invalidf("Config.MaxTTL is %v: must be between 1ms and %v", c.MaxTTL, maxTTLLimit)
	case ttl <= 0:
		return invalidf("%s is %v: must be between 1ms and %v, because every lock must expire", name, ttl, c.MaxTTL)
	case ttl < time.Millisecond:
		return invalidf("%s is %v: must be between 1ms and %v, because nodes store TTLs in milliseconds", name, ttl, c.MaxTTL)
	case ttl > c.MaxTTL:
		return invalidf("%s is %v: Config.MaxTTL allows at most %v; renew a shorter lease, or raise MaxTTL in all clients", name, ttl, c.MaxTTL)
	case c.Drift.Validate() == nil && protocol.Validity(ttl, 0, c.Drift) <= 0:
		return invalidf("%s is %v: must exceed the clock drift allowance of %v", name, ttl, c.Drift.Over(ttl))
	}
	return nil
}

// maxTTLLimit keeps sums of durations far from overflow.
const maxTTLLimit = 365 * 24 * time.Hour

// maxDefaultNodeTimeout keeps a long TTL from delaying the report of an outage.
const maxDefaultNodeTimeout = time.Second

// nodeTimeout returns the effective NodeTimeout for ttl with several nodes, or an error
// if the two are incompatible.
func (c Config) nodeTimeout(ttl time.Duration) (time.Duration, error) {
	switch {
	case c.NodeTimeout == 0:
		timeout := max(min(50*time.Millisecond, ttl/5), min(ttl/20, maxDefaultNodeTimeout))
		if protocol.Validity(ttl, timeout, c.Drift) <= protocol.Notice(ttl) {
			return 0, invalidf("TTL %v is too short to cover the node timeout and the clock drift allowance of %v", ttl, c.Drift.Over(ttl))
		}
		return timeout, nil
	case c.NodeTimeout < 0:
		return 0, invalidf("Config.NodeTimeout is %v: must be between 0 (the default) and %v, a quarter of the TTL", c.NodeTimeout, ttl/4)
	case c.NodeTimeout > ttl/4:
		return 0, invalidf("Config.NodeTimeout is %v: must be at most %v, a quarter of the %v TTL, so that slow replies cannot use up the lease", c.NodeTimeout, ttl/4, ttl)
	case protocol.Validity(ttl, c.NodeTimeout, c.Drift) <= protocol.Notice(ttl):
		return 0, invalidf("Config.NodeTimeout is %v: TTL %v is too short to cover this timeout and the clock drift allowance of %v", c.NodeTimeout, ttl, c.Drift.Over(ttl))
	}
	return c.NodeTimeout, nil
}

// maxLoneNodeTimeout is go-redis' default ReadTimeout, after which the application's own
// commands fail too.
const maxLoneNodeTimeout = 5 * time.Second

// timeoutWith returns the effective NodeTimeout for ttl with the given number of nodes. ttl
// must be valid. The default for one node leaves time to retry a renewal before the notice.
func (c Config) timeoutWith(nodes int, ttl time.Duration) time.Duration {
	usual, _ := c.nodeTimeout(ttl)
	if nodes > 1 || c.NodeTimeout != 0 {
		return usual
	}
	return max(usual, min(ttl/4, (protocol.Validity(ttl, 0, c.Drift)-c.notice(ttl))/3, maxLoneNodeTimeout))
}

// notice returns the effective Notice for ttl. Below Config.TTL, it shrinks in proportion.
func (c Config) notice(ttl time.Duration) time.Duration {
	share := min(1, float64(ttl)/float64(c.TTL))
	return max(protocol.Notice(ttl), time.Duration(share*float64(c.Notice)))
}

// checkNotice returns an error if Notice leaves no time to acquire or renew a lease.
func (c Config) checkNotice(ttl, nodeTimeout time.Duration) error {
	validity := protocol.Validity(ttl, 0, c.Drift)
	switch {
	case c.Notice < 0 || c.Notice > c.TTL/2:
		return invalidf("Config.Notice is %v: must be between 0 (the default) and %v, half of the TTL, to leave time for renewals", c.Notice, c.TTL/2)
	case c.Notice > 0 && c.notice(ttl) >= min(validity-nodeTimeout, 2*validity/3):
		return invalidf("Config.Notice is %v: TTL %v is too short to cover the notice, a renewal and the clock drift allowance of %v", c.Notice, ttl, c.Drift.Over(ttl))
	}
	return nil
}

// votingRules returns the settings that decide which nodes may vote.
func (c Config) votingRules() protocol.Rules {
	return protocol.Rules{
		MaxTTL: c.MaxTTL, Drift: c.Drift, Fenced: c.Fenced, Durable: c.DurableNodes, Anonymous: c.AllowUnidentified,
		Strict: c.Strict, OneSlot: keyname.HasHashTag(c.KeyPrefix), KeyPrefix: c.KeyPrefix, BestEffort: c.BestEffort,
	}
}

// flagKey returns the name of the flag key, or "" if Fair is not set.
func (c Config) flagKey() string {
	if !c.Fair {
		return ""
	}
	return c.KeyPrefix + keyname.Flag
}

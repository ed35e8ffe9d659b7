package redlock

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

// quarantineConfig returns a Config whose quarantine outlasts any stall of the test.
// Use skipQuarantines to end it.
func quarantineConfig() Config {
	cfg := realServerConfig()
	cfg.MaxTTL, cfg.Clock = 30*time.Second, NewClock(1)
	return cfg
}

// skipQuarantines speeds up the clock of l until none of its nodes is quarantined.
func skipQuarantines(t testing.TB, l *Locker) {
	t.Helper()
	clk := l.clock.(*clock.Skewed)
	for i := range l.nodes.Len() {
		poll.Equal(t, "the node is connected", true, func() bool { return l.nodes.FirstConnectDone(i) && l.nodes.Unavailable(i, clk.Now()) == nil })
		clk.SetRate(1000)
		poll.Equal(t, "the quarantine is over", true, func() bool { return l.voters.Quarantined(i, clk.Now(), clk.Now()) == nil })
		clk.SetRate(1)
	}
}

// awaitVoters waits until all nodes of l are connected and may vote.
func awaitVoters(t testing.TB, l *Locker) {
	t.Helper()
	for i := range l.nodes.Len() {
		poll.Equal(t, "the node may vote", true, func() bool { return l.nodes.FirstConnectDone(i) && l.nodes.CannotVote(i, l.clock.Now()) == nil })
	}
}

// untilQuarantined retries TryAcquire until node i reports a quarantine whose reason
// has the given prefix. No attempt may succeed.
func untilQuarantined(t testing.TB, l *Locker, key string, i int, prefix string) {
	t.Helper()
	poll.Equal(t, "a vote reports that the node "+prefix, true, func() bool {
		_, err := l.TryAcquire(context.Background(), key)
		var failure *AttemptError
		if !errors.As(err, &failure) {
			t.Fatalf("got %v, want a failed attempt because the node %s", err, prefix)
		}
		return len(failure.Votes) > 0 && countQuarantinedVotes(failure.Votes[i:i+1], prefix) > 0
	})
}

// untilGranted retries TryAcquire until it succeeds. It returns the lease and
// those earlier votes of node i that carried an error.
func untilGranted(t testing.TB, l *Locker, key string, i int) (lease *Lease, before []Vote) {
	t.Helper()
	for deadline := time.Now().Add(hangTimeout); ; time.Sleep(10 * time.Millisecond) {
		lease, err := l.TryAcquire(context.Background(), key)
		var failure *AttemptError
		switch {
		case err == nil:
			return lease, before
		case time.Now().After(deadline):
			t.Fatal(err)
		case errors.As(err, &failure) && len(failure.Votes) > 0 && failure.Votes[i].Err != nil:
			before = append(before, failure.Votes[i])
		}
	}
}

// checkAcquiredAfterQuarantine checks that the round that acquired lease began
// after node i's quarantine, and then releases the lease.
func checkAcquiredAfterQuarantine(t testing.TB, lease *Lease, i int) {
	t.Helper()
	if why := lease.locker.voters.Quarantined(i, lease.start, lease.start); why != nil {
		t.Errorf("the round began when the node was still %v", why)
	}
	if err := lease.Release(context.Background()); err != nil && !errors.Is(err, ErrLost) {
		t.Error(err)
	}
}

// countQuarantinedVotes returns the number of quarantined votes whose reason
// has the given prefix.
func countQuarantinedVotes(votes []Vote, prefix string) (count int) {
	for _, v := range votes {
		var why *QuarantineError
		if errors.As(v.Err, &why) && strings.HasPrefix(why.Why, prefix) && v.Quarantined > 0 {
			count++
		}
	}
	return count
}

// awaitVoteError retries TryAcquire until it fails with an error from node i
// that contains why.
func awaitVoteError(t testing.TB, l *Locker, key string, i int, why string) {
	t.Helper()
	poll.Equal(t, why, true, func() bool {
		lease, err := l.TryAcquire(context.Background(), key)
		if err == nil {
			lease.Release(context.Background())
			return false
		}
		var failure *AttemptError
		return errors.As(err, &failure) && len(failure.Votes) > 0 && failure.Votes[i].Err != nil && strings.Contains(failure.Votes[i].Err.Error(), why)
	})
}

// A server that has just started, or restarted without its data, does not vote
// until any lock that it may have lost has expired.
func TestRestartedServerIsInQuarantine(t *testing.T) {
	t.Parallel()
	servers, nodes := startServers(t, 2) // a quorum requires both
	l := newUnmarkedLocker(t, nodes, quarantineConfig())
	untilQuarantined(t, l, "k", 0, "restarted")
	skipQuarantines(t, l)
	lease, _ := untilGranted(t, l, "k", 0)
	lease.Release(context.Background())

	if err := servers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	killed := l.clock.Now()
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	if err := servers[0].Restart(ctx, redisproc.Wipe); err != nil {
		t.Fatal(err)
	}
	fresh := newUnmarkedLocker(t, nodes, quarantineConfig())
	for _, l := range []*Locker{l, fresh} {
		untilQuarantined(t, l, "k", 0, "restarted")
	}
	if why, want := l.voters.Quarantined(0, killed, killed), l.cfg.MaxTTL+2*time.Second; why == nil || why.For < want {
		t.Errorf("got %v, want a quarantine lasting at least %v after the kill", why, want)
	}
	for _, l := range []*Locker{l, fresh} {
		skipQuarantines(t, l)
		lease, _ = untilGranted(t, l, "k", 0)
		checkAcquiredAfterQuarantine(t, lease, 0)
	}
}

// A server loses its vote when it becomes a replica. After promotion it is
// quarantined even with DurableNodes, because replication may have replaced its
// data.
func TestReplicaCannotVoteAndIsQuarantinedAfterPromotion(t *testing.T) {
	t.Parallel()
	l, master, s := lockerAndMaster(t)
	host, port, _ := net.SplitHostPort(master.Addr())
	s.do(t, "replicaof", host, port)
	awaitVoteError(t, l, "k", 0, "it is a replica, and only masters vote")
	fresh := newServerLocker(t, []Node{s.node()}, l.cfg) // has never seen the server as a master
	awaitVoteError(t, fresh, "k", 0, "it is a replica, and only masters vote")
	s.do(t, "replicaof", "no", "one")
	for _, l := range []*Locker{l, fresh} {
		untilQuarantined(t, l, "k", 0, "") // the cause depends on whether it has synchronized
	}
	for _, l := range []*Locker{l, fresh} {
		skipQuarantines(t, l)
		lease, _ := untilGranted(t, l, "k", 0)
		checkAcquiredAfterQuarantine(t, lease, 0)
	}
}

// A server that was a replica between two checks is quarantined, because its
// data was replaced. Serving as the source of replication, as for a backup,
// causes no quarantine.
func TestServerWithReplacedDataIsQuarantined(t *testing.T) {
	t.Parallel()
	l, master, s := lockerAndMaster(t)
	copies := func(replica, master *realServer) {
		t.Helper()
		host, port, _ := net.SplitHostPort(master.Addr())
		replica.do(t, "replicaof", host, port)
		poll.Equal(t, "replica is synchronized", true, func() bool {
			info, _ := replica.do(t, "info", "replication").(string)
			return strings.Contains(info, "master_link_status:up")
		})
		replica.do(t, "replicaof", "no", "one")
		s.do(t, "client", "kill", "type", "normal")
	}
	copies(master, s)
	lease, before := untilGranted(t, l, "k", 0)
	if countQuarantinedVotes(before, "") > 0 {
		t.Errorf("replication source was quarantined: %v", before)
	}
	lease.Release(context.Background())

	copies(s, master)
	untilQuarantined(t, l, "k", 0, "lost its data")
	skipQuarantines(t, l)
	lease, _ = untilGranted(t, l, "k", 0)
	checkAcquiredAfterQuarantine(t, lease, 0)
}

// lockerAndMaster starts two servers, so that s can replicate from master. It
// returns a Locker with DurableNodes set that has already locked on s, its only
// node.
func lockerAndMaster(t *testing.T) (l *Locker, master, s *realServer) {
	servers, nodes := startServers(t, 2)
	for _, s := range servers {
		s.do(t, "config", "set", "repl-diskless-sync-delay", 0)
	}
	cfg := quarantineConfig()
	cfg.DurableNodes = true
	l = newServerLocker(t, nodes[1:], cfg)
	lease, _ := untilGranted(t, l, "k", 0)
	lease.Release(context.Background())
	return l, servers[0], servers[1]
}

func TestDuplicateAddressesOfRealServerShareOneVote(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{UnixSocket: true})
	other := startServer(t, redisproc.Options{})
	second := map[string]string{"a Unix socket": s.Socket(), "another port": proxyTo(t, s).Addr()}
	for name, addr := range second {
		l := newServerLocker(t, []Node{s.node(), Redis(&redis.Options{Addr: addr, DialTimeout: hangTimeout}), other.node()}, realServerConfig())
		lease, _ := untilGranted(t, l, name, 0)
		if s.do(t, "get", name) != string(lease.Token()) || other.do(t, "get", name) != string(lease.Token()) {
			t.Errorf("%s: the lease's key is not on both servers", name)
		}
		if err := lease.Release(context.Background()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := other.Kill(); err != nil {
		t.Fatal(err)
	}
	for name, addr := range second {
		l := newServerLocker(t, []Node{s.node(), Redis(&redis.Options{Addr: addr, DialTimeout: hangTimeout}), other.node()}, realServerConfig())
		attempts := 0
		poll.Equal(t, name+": the error names the duplicate", true, func() bool {
			lease, err := l.TryAcquire(context.Background(), name)
			if !errors.Is(err, ErrNoQuorum) {
				t.Fatalf("%s: with one of two servers up: got %v, %v; want ErrNoQuorum", name, lease, err)
			}
			attempts++
			return attempts >= 20 && strings.Contains(err.Error(), "not a voter: it is the same server as")
		})
	}
}

// Client A holds the lock on two of three nodes. One of the two is wiped, and
// its wall clock, from which Redis computes the uptime, is stepped. No other
// client may acquire the lock before A's lease expires. That includes new
// clients.
func TestWipedServerStaysQuarantinedDespiteClockStep(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	for name, c := range map[string]struct {
		step    time.Duration
		running bool // step the clock after the restart instead of before
	}{
		"forward before restart": {time.Minute, false},
		"back before restart":    {-time.Minute, false},
		"forward after restart":  {time.Minute, true},
		"back after restart":     {-time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redisproc.RequireClock(t)
			checkWipedAndStepped(t, c.step, c.running)
		})
	}
}

// checkWipedAndStepped checks that the wiped node's quarantine blocks other clients,
// and that it outlasts A's lease.
func checkWipedAndStepped(t *testing.T, step time.Duration, running bool) {
	var servers []*realServer
	var nodes []Node
	for range 3 {
		s := startServer(t, redisproc.Options{SkewedClock: true})
		servers, nodes = append(servers, s), append(nodes, s.node())
	}
	wiped := servers[2]
	cfg := realServerConfig()
	cfg.TTL, cfg.MaxTTL = 30*time.Second, 30*time.Second
	cfg.NodeTimeout = 250 * time.Millisecond // ends a split vote; attempts that time out prove nothing and do no harm

	MarkUnused(t, nodes, cfg)
	link := proxyTo(t, servers[0])
	link.Cut()
	a := newUnmarkedLocker(t, []Node{Redis(&redis.Options{Addr: link.Addr()}), nodes[1], nodes[2]}, cfg)
	known := newUnmarkedLocker(t, nodes, cfg)
	awaitVoters(t, known)
	poll.Equal(t, "A has failed to reach the first node", true, func() bool { return link.Tally().Refused > 0 })

	holder, _ := untilGranted(t, a, "k", 2)
	if wiped.do(t, "get", "k") != string(holder.Token()) {
		t.Fatal("setup: A does not hold exactly two of three nodes")
	}
	if err := wiped.Kill(); err != nil {
		t.Fatal(err)
	}
	set := func() {
		if err := wiped.StepClock(step); err != nil {
			t.Fatal(err)
		}
	}
	if !running {
		set()
	}
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	if err := wiped.Restart(ctx, redisproc.Wipe); err != nil {
		t.Fatal(err)
	}
	if running {
		set()
		awaitStep(t, wiped)
	}
	if off := serverClockOffset(t, wiped) - step; off.Abs() > 30*time.Second || len(wiped.keys(t)) > 0 {
		t.Fatalf("setup: wiped server has clock offset %v and keys %q", off+step, wiped.keys(t))
	}

	for _, b := range []*Locker{known, newUnmarkedLocker(t, nodes, cfg)} {
		poll.Equal(t, "an attempt depends on the wiped node", true, func() bool {
			_, err := b.TryAcquire(context.Background(), "k")
			var failure *AttemptError
			if !errors.As(err, &failure) {
				t.Fatalf("other client got %v while A had %v remaining, want a failed attempt", err, holder.Remaining())
			}
			// If the node that A cannot reach grants the key, the wiped node's
			// vote is decisive.
			return len(failure.Votes) > 0 && failure.Votes[0].Vote == quorum.Granted && failure.Votes[2].Quarantined > 0
		})
		now := b.clock.Now()
		if why, left := b.voters.Quarantined(2, now, now), holder.Remaining(); why == nil || left == 0 || why.For < left {
			t.Errorf("got %v, want a quarantine that outlasts A's remaining %v", why, left)
		}
	}
}

// Redis derives its uptime from the wall clock, so a step makes a new server look old or unborn.
func TestClockStepDoesNotHideRestartFromNewClient(t *testing.T) {
	t.Parallel()
	redisproc.RequireClock(t)
	for _, step := range []time.Duration{time.Minute, -time.Minute} {
		cfg := quarantineConfig()
		cfg.MaxTTL = 40 * time.Second
		s := startServer(t, redisproc.Options{SkewedClock: true})
		if err := s.StepClock(step); err != nil {
			t.Fatal(err)
		}
		awaitStep(t, s)
		l := newUnmarkedLocker(t, []Node{s.node()}, cfg)
		if failure := mustLackQuorum(t, l, "k"); failure.Votes[0].Quarantined < 30*time.Second {
			t.Errorf("step of %v: got %v, want a quarantine of at least 30s", step, failure)
		}
	}
}

// awaitStep waits until the server's uptime reflects a one-minute clock step.
// Redis refreshes its cached time only periodically.
func awaitStep(t testing.TB, s *realServer) {
	t.Helper()
	poll.Equal(t, "uptime reflects the clock step", true, func() bool {
		up := uptimeOf(t, s)
		return up >= time.Minute || up < 0
	})
}

// serverClockOffset returns how far the server's wall clock is ahead of the
// local clock.
func serverClockOffset(t testing.TB, s *realServer) time.Duration {
	t.Helper()
	at, err := s.admin.Time(context.Background()).Result()
	if err != nil {
		t.Fatal(err)
	}
	return time.Until(at)
}

// uptimeOf returns the uptime that the server reports in INFO.
func uptimeOf(t testing.TB, s *realServer) time.Duration {
	t.Helper()
	_, text, _ := strings.Cut(s.do(t, "info", "server").(string), "uptime_in_seconds:")
	text, _, _ = strings.Cut(text, "\r")
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return time.Duration(n) * time.Second
}

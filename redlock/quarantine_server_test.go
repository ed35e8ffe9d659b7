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
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

// brief is a Config whose quarantine takes 3 s.
func shortQuarantineConfig() Config {
	return Config{TTL: time.Second, NodeTimeout: 250 * time.Millisecond, MaxTTL: time.Second, Clock: clock.System{}}
}

// untilGranted tries for key until it is granted, and returns what node i said
// before, as far as it said why.
func untilGranted(t testing.TB, l *Locker, key string, i int) (lease *Lease, before []Vote) {
	t.Helper()
	for deadline := time.Now().Add(hang); ; time.Sleep(10 * time.Millisecond) {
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

// afterQuarantine checks that a lease which needs node i was acquired in a round
// that began when the node was out of quarantine.
func checkAcquiredAfterQuarantine(t testing.TB, lease *Lease, i int) {
	t.Helper()
	if why := lease.locker.voters.Quarantined(i, lease.start, lease.start); why != nil {
		t.Errorf("the round began when the node was still %v", why)
	}
	if err := lease.Release(context.Background()); err != nil && !errors.Is(err, ErrLost) {
		t.Error(err)
	}
}

// saidSo counts the votes that say that they are in quarantine, and why.
func countQuarantinedVotes(votes []Vote, prefix string) (count int) {
	for _, v := range votes {
		var why *QuarantineError
		if errors.As(v.Err, &why) && strings.HasPrefix(why.Why, prefix) && v.Quarantined > 0 {
			count++
		}
	}
	return count
}

// refuses tries for key until node i is refused a vote for this reason.
func awaitVoteError(t testing.TB, l *Locker, key string, i int, why string) {
	t.Helper()
	eventually(t, why, true, func() bool {
		lease, err := l.TryAcquire(context.Background(), key)
		if err == nil {
			lease.Release(context.Background())
			return false
		}
		var failure *AttemptError
		return errors.As(err, &failure) && len(failure.Votes) > 0 && failure.Votes[i].Err != nil && strings.Contains(failure.Votes[i].Err.Error(), why)
	})
}

// A server that is killed and comes back empty does not vote before the longest
// lock that it may have forgotten is over, nor does one that has just started.
func TestRestartedServerIsInQuarantine(t *testing.T) {
	t.Parallel()
	servers, nodes := startServers(t, 2) // both are needed
	l := onServers(t, nodes, shortQuarantineConfig())
	lease, before := untilGranted(t, l, "k", 0)
	if countQuarantinedVotes(before, "restarted") == 0 {
		t.Errorf("it has just started, and did not say so: %v", before)
	}
	lease.Release(context.Background())

	if err := servers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	killed := l.clock.Now()
	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	if err := servers[0].Restart(ctx, redisproc.Wipe); err != nil {
		t.Fatal(err)
	}
	fresh := onServers(t, nodes, shortQuarantineConfig())
	lease, before = untilGranted(t, l, "k", 0)
	checkAcquiredAfterQuarantine(t, lease, 0)
	if countQuarantinedVotes(before, "restarted") == 0 {
		t.Errorf("it did not say so: %v", before)
	}
	if why := l.voters.Quarantined(0, killed, killed); why == nil || why.For < 3*time.Second {
		t.Errorf("the quarantine, 3s, counts from before the end of the process: %v", why)
	}
	lease, _ = untilGranted(t, fresh, "k", 0)
	checkAcquiredAfterQuarantine(t, lease, 0)
}

// A server that is made a replica loses its vote, and when it is made a master
// again its data are others', whatever it keeps through a restart.
func TestReplicaIsNoVoterAndAFormerOneIsInQuarantine(t *testing.T) {
	t.Parallel()
	l, master, s := lockerAndMaster(t)
	host, port, _ := net.SplitHostPort(master.Addr())
	s.do(t, "replicaof", host, port)
	awaitVoteError(t, l, "k", 0, "it is a replica, and only masters vote")
	fresh := onServers(t, []Node{s.node()}, l.cfg) // it has not seen it as a master
	awaitVoteError(t, fresh, "k", 0, "it is a replica, and only masters vote")
	s.do(t, "replicaof", "no", "one")
	awaitVoteError(t, l, "k", 0, "became a voter")
	for _, l := range []*Locker{l, fresh} {
		lease, _ := untilGranted(t, l, "k", 0)
		checkAcquiredAfterQuarantine(t, lease, 0)
	}
}

// A server may have been another's replica while nobody looked: its data are not
// those that it had. That another has copied it, for a backup say, takes nothing
// from it.
func TestServerWhoseDataWereReplacedIsInQuarantine(t *testing.T) {
	t.Parallel()
	l, master, s := lockerAndMaster(t)
	copies := func(replica, master *realServer) {
		t.Helper()
		host, port, _ := net.SplitHostPort(master.Addr())
		replica.do(t, "replicaof", host, port)
		eventually(t, "it has the other's data", true, func() bool {
			info, _ := replica.do(t, "info", "replication").(string)
			return strings.Contains(info, "master_link_status:up")
		})
		replica.do(t, "replicaof", "no", "one")
		s.do(t, "client", "kill", "type", "normal")
	}
	copies(master, s)
	lease, before := untilGranted(t, l, "k", 0)
	if countQuarantinedVotes(before, "") > 0 {
		t.Errorf("it was copied, and is in quarantine: %v", before)
	}
	lease.Release(context.Background())

	copies(s, master)
	lease, before = untilGranted(t, l, "k", 0)
	checkAcquiredAfterQuarantine(t, lease, 0)
	if countQuarantinedVotes(before, "had its data replaced") == 0 {
		t.Errorf("it did not say so: %v", before)
	}
}

// lockerAndMaster are a Locker on one durable server, which it has locked on, and
// another server that this one may copy.
func lockerAndMaster(t *testing.T) (l *Locker, master, s *realServer) {
	servers, nodes := startServers(t, 2)
	for _, s := range servers {
		s.do(t, "config", "set", "repl-diskless-sync-delay", 0)
	}
	cfg := shortQuarantineConfig()
	cfg.DurableNodes = true
	l = onServers(t, nodes[1:], cfg)
	lease, _ := untilGranted(t, l, "k", 0)
	lease.Release(context.Background())
	return l, servers[0], servers[1]
}

// One server has one vote, whatever leads to it.
func TestTwoAddressesOfOneRealServerAreOneVote(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{UnixSocket: true})
	other := startServer(t, redisproc.Options{})
	_, port, _ := net.SplitHostPort(s.Addr())
	second := map[string]string{"a Unix socket": s.Socket(), "another name": net.JoinHostPort("localhost", port)}
	for name, addr := range second {
		l := onServers(t, []Node{s.node(), Redis(&redis.Options{Addr: addr}), other.node()}, patient())
		lease, _ := untilGranted(t, l, name, 0)
		if s.do(t, "get", name) != string(lease.Token()) || other.do(t, "get", name) != string(lease.Token()) {
			t.Errorf("%s: the lease does not rest on both servers", name)
		}
		if err := lease.Release(context.Background()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := other.Kill(); err != nil {
		t.Fatal(err)
	}
	for name, addr := range second {
		l := onServers(t, []Node{s.node(), Redis(&redis.Options{Addr: addr}), other.node()}, patient())
		var failure *AttemptError
		for range 20 {
			lease, err := l.TryAcquire(context.Background(), name)
			if !errors.Is(err, ErrNoQuorum) || !errors.As(err, &failure) {
				t.Fatalf("%s: one server of two: %v, %v", name, lease, err)
			}
		}
		if text := failure.Error(); !strings.Contains(text, "not a voter: it is the same server as") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

// A node is wiped while A holds it and one of the two others, and its wall clock,
// which its uptime is counted by, is set. It helps nobody to a quorum before A's
// lease has ended: neither a client that knew the process before, nor one that
// comes now, except that such a one has only the uptime to go by.
func TestWipedServerWhoseClockIsSetHelpsNobody(t *testing.T) {
	for name, c := range map[string]struct {
		step    time.Duration
		running bool // set when the server runs again
	}{
		"forward, then it starts": {time.Minute, false},
		"back, then it starts":    {-time.Minute, false},
		"it starts, then forward": {time.Minute, true},
		"it starts, then back":    {-time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redisproc.RequireClock(t)
			for range 3 { // on a busy machine A's lease may end before others try
				if wipedAndStepped(t, c.step, c.running) {
					return
				}
			}
			t.Error("nobody tried while A held: the test shows nothing")
		})
	}
}

// wipedAndStepped reports whether the wiped node was asked in vain while A held.
func wipedAndStepped(t *testing.T, step time.Duration, running bool) (shown bool) {
	servers, nodes := startServers(t, 2)
	wiped := startServer(t, redisproc.Options{SkewedClock: true})
	nodes = append(nodes, wiped.node())
	cfg := Config{TTL: 2 * time.Second, NodeTimeout: 500 * time.Millisecond, MaxTTL: 2 * time.Second, Clock: clock.System{}}

	link := proxyTo(t, servers[0])
	link.Cut()
	a := onServers(t, []Node{Redis(&redis.Options{Addr: link.Addr()}), nodes[1], nodes[2]}, cfg)
	known := onServers(t, nodes, cfg)
	holder, _ := untilGranted(t, a, "other", 2)
	holder.Release(context.Background())
	findOut(known)

	holder, _ = untilGranted(t, a, "k", 2)
	if held := wiped.do(t, "get", "k"); holder.Remaining() > 0 && held != string(holder.Token()) || link.Tally().Refused == 0 {
		t.Fatal("A does not hold two of three")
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
	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	if err := wiped.Restart(ctx, redisproc.Wipe); err != nil {
		t.Fatal(err)
	}
	if running {
		set()
		awaitStep(t, wiped)
	}
	if off := serverClockOffset(t, wiped) - step; off.Abs() > 30*time.Second || len(wiped.keys(t)) > 0 {
		t.Fatalf("its clock is off by %v, and it has %q", off+step, wiped.keys(t))
	}

	rivals := []*Locker{known}
	if step < 0 || !running { // else see TestStepAfterTheStartDeceivesWhoComesThen
		rivals = append(rivals, onServers(t, nodes, cfg))
	}
	for holder.Remaining() > 0 {
		for _, b := range rivals {
			_, err := b.TryAcquire(context.Background(), "k")
			left := holder.Remaining()
			if left == 0 {
				break
			}
			if err == nil {
				t.Fatalf("granted, and A holds for %v more", left)
			}
			// Where the one that A could not reach grants, it is up to the wiped one.
			var failure *AttemptError
			if errors.As(err, &failure) && len(failure.Votes) > 0 && failure.Votes[0].Vote == quorum.Granted && failure.Votes[2].Quarantined > 0 {
				shown = true
			}
			time.Sleep(5 * time.Millisecond) // what the attempt has left is released
		}
	}
	return shown
}

// What a client that comes after a start cannot know: that the clock was set
// since. The uptime says what the clock does. That is why Redis is to be started
// when the time is set (docs/operations.md).
func TestStepAfterTheStartDeceivesWhoComesThen(t *testing.T) {
	t.Parallel()
	for step, deceived := range map[time.Duration]bool{time.Minute: true, -time.Minute: false} {
		redisproc.RequireClock(t)
		cfg := shortQuarantineConfig()
		cfg.MaxTTL = 40 * time.Second // longer than it may take to get here
		s := startServer(t, redisproc.Options{SkewedClock: true})
		if err := s.StepClock(step); err != nil {
			t.Fatal(err)
		}
		awaitStep(t, s)
		l := onServers(t, []Node{s.node()}, cfg)
		lease, err := l.TryAcquire(context.Background(), "k")
		var failure *AttemptError
		switch {
		case deceived && err != nil:
			t.Errorf("set forward: %v", err)
		case deceived:
			lease.Release(context.Background())
		case !errors.As(err, &failure) || failure.Votes[0].Quarantined < 30*time.Second:
			t.Errorf("set back: %v", err)
		}
	}
}

// awaitStep waits until a server whose clock has been set by a minute says so of its
// uptime: it looks at the clock now and then.
func awaitStep(t testing.TB, s *realServer) {
	t.Helper()
	eventually(t, "its uptime is wrong", true, func() bool {
		up := uptimeOf(t, s)
		return up >= time.Minute || up < 0
	})
}

// clockOf is how far the server's wall clock is ahead of ours.
func serverClockOffset(t testing.TB, s *realServer) time.Duration {
	t.Helper()
	at, err := s.admin.Time(context.Background()).Result()
	if err != nil {
		t.Fatal(err)
	}
	return time.Until(at)
}

// uptimeOf is the uptime that INFO says.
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

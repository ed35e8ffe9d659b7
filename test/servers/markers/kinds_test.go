package markers

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// A kind is one of the two ways to connect to a Cluster of one member. They name their
// locks differently unless the key prefix has a hash tag.
type kind string

const (
	plainKind   kind = "plain"
	clusterKind kind = "cluster"
)

func (k kind) other() kind {
	if k == plainKind {
		return clusterKind
	}
	return plainKind
}

func (k kind) votes() int {
	if k == plainKind {
		return 1
	}
	return len(stored.Shards)
}

// refusal returns the text with which a client of kind k is refused.
func (k kind) refusal() string { return string(k.other()) + " clients use this Cluster" }

func clusterClient(t *testing.T, addr string) *redis.ClusterClient {
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, DialTimeout: patience})
	t.Cleanup(func() { c.Close() })
	return c
}

// connect calls Dial or Open.
func (k kind) connect(t *testing.T, addr string, cfg redlock.Config) *client {
	return openClient(t, cfg, func(cfg redlock.Config) (*redlock.Locker, error) {
		if k == plainKind {
			return redlock.Dial([]string{"redis://" + addr + "?dial_timeout=1m"}, cfg)
		}
		return redlock.Open(clusterClient(t, addr), cfg)
	})
}

func (k kind) nodes(t *testing.T, s *server) []redlock.Node {
	if k == plainKind {
		return nodesOf(s)
	}
	return redlock.FromShards(clusterClient(t, s.Addr()))
}

// connectFirst returns a client whose nodes vote at once.
func (k kind) connectFirst(t *testing.T, s *server, cfg redlock.Config) *client {
	check(t, redlock.InitUnused(t.Context(), k.nodes(t, s), cfg))
	c := k.connect(t, s.Addr(), cfg)
	c.waitVoters(k.votes())
	return c
}

// startLoneMember starts a Cluster of one member.
func startLoneMember(t *testing.T) *server {
	redisproc.RequireStrict(t)
	s := startServer(t, redisproc.ClusterModeOptions(t))
	addSlots := []any{"cluster", "addslots"}
	for slot := range stored.SlotCount {
		addSlots = append(addSlots, slot)
	}
	s.Do(addSlots...)
	s.waitClusterUp()
	return s
}

func (s *server) waitClusterUp() {
	poll.UntilWithBackoff(s.t, "the Cluster", func() bool { return strings.Contains(s.Do("cluster", "info"), "cluster_state:ok") })
}

// forEachKind runs test on a new Cluster of one member for each kind.
func forEachKind(t *testing.T, test func(*testing.T, *server, kind)) {
	for _, k := range []kind{plainKind, clusterKind} {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			test(t, startLoneMember(t), k)
		})
	}
}

func withPrefix(cfg redlock.Config, prefix string) redlock.Config {
	cfg.KeyPrefix = prefix
	return cfg
}

// shardMarkerKeys returns the keys for which the two kinds compete.
func shardMarkerKeys(prefix string) (keys []string) {
	for _, shard := range stored.Shards {
		keys = append(keys, prefix+shard.Tag+markerKey)
	}
	return keys
}

// waitRefusal returns the error with which c, a client of kind k, is refused. It must get no lock.
func (k kind) waitRefusal(t *testing.T, c *client) (err error) {
	t.Helper()
	poll.UntilWithBackoff(t, "a refusal", func() bool {
		if _, err = c.TryAcquire(t.Context(), lockKey); err == nil {
			t.Fatalf("the %s client got the lock too", k)
		}
		return strings.Contains(err.Error(), k.refusal())
	})
	return err
}

// wantOneWinner waits until one of the clients gets the lock, and returns its kind. It checks
// that the winner gets all its votes, and that the other client is refused.
func wantOneWinner(t *testing.T, clients map[kind]*client) (winner kind) {
	t.Helper()
	poll.UntilWithBackoff(t, "a lock", func() bool {
		for k, c := range clients {
			if _, err := c.TryAcquire(t.Context(), lockKey); err == nil {
				winner = k
				return true
			}
		}
		return false
	})
	clients[winner].waitVoters(winner.votes())
	winner.other().waitRefusal(t, clients[winner.other()])
	return winner
}

func TestSecondKindIsRefused(t *testing.T) {
	parallel(t)
	forEachKind(t, func(t *testing.T, s *server, first kind) {
		for _, prefix := range []string{"", "lock:"} {
			cfg, second := withPrefix(long, prefix), first.other()
			holder := first.connectFirst(t, s, cfg)
			lease := holder.acquire(lockKey)
			// Without a quarantine, only the refusal keeps the second client from the lock.
			redlock.InitUnused(t.Context(), second.nodes(t, s), cfg)
			err := second.waitRefusal(t, second.connect(t, s.Addr(), cfg))
			wantError(t, err, shardMarkerKeys(prefix)...)

			for _, k := range []kind{first, second} {
				report, err := redlock.Audit(t.Context(), k.nodes(t, s), cfg)
				check(t, err)
				refused := slices.ContainsFunc(report.Findings, func(f redlock.Finding) bool {
					return f.Severity == redlock.Problem && strings.Contains(f.Text, k.refusal())
				})
				if report.QuorumMayVote != (k == first) || refused != (k == second) {
					t.Errorf("the audit for a %s client has %d voters and the findings %v", k, report.Voters, report.Findings)
				}
			}
			check(t, lease.Extend(t.Context(), cfg.TTL))
			holder.wantUndisturbed()
		}
	})
}

// This shows that the kinds do not exclude each other.
func TestBothKindsGetLockWithBestEffort(t *testing.T) {
	parallel(t)
	s := startLoneMember(t)
	for _, k := range []kind{plainKind, clusterKind} {
		k.connect(t, s.Addr(), withBestEffort(long)).acquire(lockKey)
	}
}

func TestLoneKindIsUnaffected(t *testing.T) {
	parallel(t)
	forEachKind(t, func(t *testing.T, s *server, k kind) {
		cfg, elsewhere := withPrefix(long, "lock:"), withPrefix(long, "other:")
		a, b := k.connectFirst(t, s, cfg), k.connect(t, s.Addr(), cfg)
		k.other().connectFirst(t, s, elsewhere).acquire(lockKey)
		b.waitVoters(k.votes())
		a.acquire(lockKey)
		b.wantHeld(lockKey)
		s.Do("client", "kill", "type", "normal")
		for _, c := range []*client{a, b} {
			c.cycle("after reconnecting")
			c.wantUndisturbed()
		}
	})
}

func TestKindsShareLocksUnderHashTag(t *testing.T) {
	parallel(t)
	forEachKind(t, func(t *testing.T, s *server, first kind) {
		cfg := withPrefix(long, "{locks}:")
		provision(t, cfg, s)
		a := first.connect(t, s.Addr(), cfg)
		lease := a.acquire(lockKey)
		b := first.other().connect(t, s.Addr(), cfg)
		b.wantHeld(lockKey)
		check(t, lease.Release(t.Context()))
		b.cycle(lockKey)
		a.wantUndisturbed()
		b.wantUndisturbed()
		if keys := s.Do("keys", "*"); keys != "["+cfg.KeyPrefix+markerKey+"]" {
			t.Errorf("got the keys %s, want only one marker", keys)
		}
	})
}

func TestOneKindWinsIfBothStartAtOnce(t *testing.T) {
	slow(t)
	parallel(t)
	s := startLoneMember(t)
	var races []map[kind]*client
	for i := range 24 {
		cfg, clients := withPrefix(short, fmt.Sprint(i, ":")), map[kind]*client{}
		// A cluster client needs longer to connect, so delay the plain one by varying amounts.
		p := newProxy(t, s)
		p.Away(time.Duration(i%12) * 20 * time.Microsecond)
		clients[clusterKind] = clusterKind.connect(t, s.Addr(), cfg)
		clients[plainKind] = plainKind.connect(t, p.Addr(), cfg)
		poll.Until(t, "a decision", func() bool { return s.Has(shardMarkerKeys(cfg.KeyPrefix)[2]) })
		races = append(races, clients)
	}
	wins := map[kind]int{}
	for _, clients := range races {
		wins[wantOneWinner(t, clients)]++
	}
	t.Log("wins:", wins)
}

// A cluster client starts when a plain one has claimed some of the three keys.
func TestKindWithTwoKeysWins(t *testing.T) {
	slow(t)
	parallel(t)
	for claimed, want := range []kind{clusterKind, clusterKind, plainKind} {
		t.Run(fmt.Sprint(claimed), func(t *testing.T) {
			t.Parallel()
			s, keys := startLoneMember(t), shardMarkerKeys("")
			p := newProxy(t, s)
			overtaken, proceed := context.WithCancel(t.Context())
			defer proceed()
			p.Intercept(func(r redisproc.Request) redisproc.Verdict {
				if r.Mentions(keys[claimed]) {
					<-overtaken.Done()
				}
				return redisproc.Forward
			})
			clients := map[kind]*client{plainKind: plainKind.connect(t, p.Addr(), short)}
			waitRequest(t, p, keys[claimed])
			clients[clusterKind] = clusterKind.connect(t, s.Addr(), short)
			for i, key := range keys {
				poll.UntilWithBackoff(t, key, func() bool { return s.Has(key) })
				if value := s.Do("get", key); (value == "plain") != (i < claimed) { // a stored format
					t.Fatalf("%s holds %q", key, value)
				}
			}
			proceed()
			if got := wantOneWinner(t, clients); got != want {
				t.Errorf("the %s client won, want the %s client", got, want)
			}
		})
	}
}

// The flush comes after a plain client has claimed the keys, and before it writes its own marker.
func TestFlushDuringHandshakeLeavesClaims(t *testing.T) {
	parallel(t)
	s := startLoneMember(t)
	p := newProxy(t, s)
	var flush sync.Once
	p.Intercept(func(r redisproc.Request) redisproc.Verdict {
		if isMarkerWrite(r) {
			flush.Do(func() { s.Do("flushall") })
		}
		return redisproc.Forward
	})
	plain := plainKind.connect(t, p.Addr(), long)
	poll.UntilWithBackoff(t, "a connection", func() bool { return plain.connections(p.Addr()) > 0 })
	if s.Calls("flushall") != 1 {
		t.Fatal("the server was not flushed")
	}
	wantError(t, redlock.InitUnused(t.Context(), clusterKind.nodes(t, s), long), clusterKind.refusal())
}

func TestDeletingNamedKeysPermitsChangeOfKind(t *testing.T) {
	slow(t)
	parallel(t)
	forEachKind(t, func(t *testing.T, s *server, before kind) {
		cfg, after := withPrefix(short, "lock:"), before.other()
		old, early := before.connectFirst(t, s, cfg), after.connect(t, s.Addr(), cfg)
		_, advice, _ := strings.Cut(after.waitRefusal(t, early).Error(), "stop all clients and delete the keys")
		old.abort()
		early.abort()
		for _, quoted := range regexp.MustCompile(`"(.*?)"`).FindAllStringSubmatch(advice, 3) {
			if s.Do("del", quoted[1]) != "1" {
				t.Errorf("the error names the key %q, which does not exist", quoted[1])
			}
		}
		c := after.connect(t, s.Addr(), cfg)
		c.waitVoters(after.votes())
		c.cycle(lockKey)
		before.waitRefusal(t, before.connect(t, s.Addr(), cfg))
	})
}

// After the fault, either kind may come first.
func TestKindsStayApartAfterDataLoss(t *testing.T) {
	slow(t)
	parallel(t)
	for _, fault := range []string{"flush", "restart", "restart from snapshot"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			forEachKind(t, func(t *testing.T, s *server, first kind) {
				cfg, second := withTTL(scenarioTTL), first.other()
				clients := map[kind]*client{first: first.connectFirst(t, s, cfg)}
				if fault == "restart from snapshot" {
					s.Do("save")
				}
				lease := clients[first].acquire(lockKey)
				lease.KeepAlive()
				clients[first].Inspect(t.Context(), lockKey) // waits for the last shard
				if fault == "flush" {
					s.Do("flushall")
				} else {
					check(t, s.Kill())
					s.restart(redisproc.Keep) // keeps the slots, and any snapshot
				}
				s.waitClusterUp()
				if keys := s.Do("keys", "*"+lockKey); keys != "[]" {
					t.Fatalf("the fault left the keys %s", keys)
				}
				clients[second] = second.connect(t, s.Addr(), cfg)
				wantOneWinner(t, clients)
				if left := lease.Remaining(); left > 0 {
					t.Errorf("the lock was granted again while the first lease had %v left", left)
				}
			})
		})
	}
}

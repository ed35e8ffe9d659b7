package redisproc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

const (
	masterName     = "mymaster"
	sentinelCount  = 3
	sentinelQuorum = 2
)

// SentinelOptions configures [StartSentinelGroup]. The zero value selects two
// replicas, no passwords and no TLS.
type SentinelOptions struct {
	// Replicas is the number of replicas. If zero, it is 2. If negative, there
	// are none.
	Replicas int

	// DownAfter is how long a server must be unreachable before a sentinel
	// considers it down. If zero, it is one second.
	DownAfter time.Duration

	// Args holds extra arguments for the master and replicas, as in
	// [Options.Args].
	Args []string

	// Password protects the master and replicas. If it contains spaces or quotes,
	// sentinels cannot restart with [Keep], because Redis saves it unquoted.
	Password string

	// SentinelPassword protects the sentinels.
	SentinelPassword string

	// TLS makes all servers and sentinels accept only TLS connections.
	TLS bool

	// Partitionable relays the traffic to each member, so that Isolate works. It
	// cannot be combined with TLS.
	Partitionable bool
}

// A SentinelGroup is a master, its replicas and three sentinels with a quorum of
// two. Each keeps its role across a [Server.Restart] with [Keep], and returns to
// its initial configuration with [Wipe]. It is safe for concurrent use.
type SentinelGroup struct{ group }

// StartSentinelGroup starts a group and waits until it can fail over: the
// replicas are in sync, and each sentinel is connected to all other processes.
// If ctx is done first, it leaves nothing running and returns an error that wraps
// ctx.Err. The caller must close the group.
func StartSentinelGroup(ctx context.Context, o SentinelOptions) (*SentinelGroup, error) {
	g := new(SentinelGroup)
	if err := g.start(ctx, o); err != nil {
		return nil, errors.Join(fmt.Errorf("start Sentinel group: %w", err), g.Close())
	}
	return g, nil
}

func (g *SentinelGroup) start(ctx context.Context, o SentinelOptions) (err error) {
	if o.Partitionable {
		g.network = newNetwork()
	}
	if o.TLS {
		if g.certs, err = newCertificates(); err != nil {
			return err
		}
	}
	// Sentinel records each member's role in the member's configuration file.
	config := "# master\n"
	for range 1 + replicaCount(o.Replicas, 2) {
		if err := g.addMember(ctx, Options{Args: o.Args}, o.Password, config); err != nil {
			return err
		}
		config = fmt.Sprintf("replicaof 127.0.0.1 %s\n", g.members[0].announcedPort())
	}
	// Sentinels look for replicas when they start, and then only every 10 seconds.
	if err := waitSynced(ctx, g.members[0], g.members[1:]); err != nil {
		return err
	}
	for i := range sentinelCount {
		s, err := startServer(ctx, Options{}, memberOptions{
			password: o.SentinelPassword, certs: g.certs, config: g.sentinelConfig(i, o), sentinel: true,
		})
		if err != nil {
			return err
		}
		g.sentinels = append(g.sentinels, s)
	}
	if err := g.introduce(ctx); err != nil {
		return err
	}
	return poll.Retry(ctx, func() error { return g.checkSentinels(ctx) })
}

// sentinelID returns a run ID for the sentinel with index i.
func (g *SentinelGroup) sentinelID(i int) string {
	return fmt.Sprintf("%020d%020d", g.members[0].port, i)
}

func (g *SentinelGroup) sentinelConfig(i int, o SentinelOptions) string {
	config := fmt.Sprintf("sentinel myid %s\n", g.sentinelID(i))
	set := func(name, value string) { config += fmt.Sprintf("sentinel %s %s %s\n", name, masterName, value) }
	set("monitor", fmt.Sprintf("127.0.0.1 %s %d", g.members[0].announcedPort(), sentinelQuorum))
	set("down-after-milliseconds", milliseconds(o.DownAfter))
	// A split vote is retried after twice this timeout.
	set("failover-timeout", "3000")
	set("parallel-syncs", strconv.Itoa(len(g.members)))
	if o.Password != "" {
		set("auth-pass", strconv.Quote(o.Password))
	}
	return config
}

// introduce delivers the hello messages that the sentinels would otherwise
// exchange after two seconds.
func (g *SentinelGroup) introduce(ctx context.Context) error {
	for i, from := range g.sentinels {
		hello := fmt.Sprintf("127.0.0.1,%d,%s,0,%s,127.0.0.1,%s,0", from.port, g.sentinelID(i), masterName, g.members[0].announcedPort())
		for _, to := range g.sentinels {
			if to == from {
				continue
			}
			if _, err := to.do(ctx, "PUBLISH", "__sentinel__:hello", hello); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkSentinels returns nil if every sentinel considers the master, all replicas
// and the other sentinels healthy.
func (g *SentinelGroup) checkSentinels(ctx context.Context) error {
	for _, s := range g.sentinels {
		for subcommand, want := range map[string]int{"MASTER": 1, "REPLICAS": len(g.members) - 1, "SENTINELS": sentinelCount - 1} {
			r, err := s.do(ctx, "SENTINEL", subcommand, masterName)
			if err != nil {
				return err
			}
			peers := r.items
			if subcommand == "MASTER" {
				peers = []reply{r}
			}
			healthy := 0
			for _, peer := range peers {
				// A peer that is disconnected or down has further flags.
				flags := peer.field("flags")
				if flags == "master" || flags == "sentinel" || flags == "slave" && peer.field("master-link-status") == "ok" {
					healthy++
				}
			}
			if healthy != want {
				return fmt.Errorf("SENTINEL %s on %s lists %d healthy peers, want %d", subcommand, s.Addr(), healthy, want)
			}
		}
	}
	return nil
}

// MasterName returns the name under which the sentinels monitor the master.
func (g *SentinelGroup) MasterName() string { return masterName }

// Sentinels returns the sentinels.
func (g *SentinelGroup) Sentinels() []*Server { return slices.Clone(g.sentinels) }

// SentinelAddrs returns the addresses of the sentinels.
func (g *SentinelGroup) SentinelAddrs() []string { return addrs(g.sentinels) }

// Master returns the member that the sentinels name as the master, even if it is
// down. It waits until at least two sentinels reply and all replies agree.
func (g *SentinelGroup) Master(ctx context.Context) (*Server, error) {
	return g.WaitNewMaster(ctx, nil)
}

// WaitNewMaster is like [SentinelGroup.Master] but waits until the master is not
// old. Other members may not have been reconfigured yet.
func (g *SentinelGroup) WaitNewMaster(ctx context.Context, old *Server) (*Server, error) {
	var master *Server
	err := poll.Retry(ctx, func() error {
		votes := map[*Server]int{}
		replies := survey(ctx, g.sentinels, func(ctx context.Context, s *Server) (reply, error) {
			return s.do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", masterName)
		})
		for _, r := range replies {
			if len(r.items) == 2 {
				master = g.member(r.items[1].text)
				votes[master]++
			}
		}
		switch {
		case master == nil || len(votes) != 1 || votes[master] < sentinelQuorum:
			return fmt.Errorf("%d sentinels name %d masters", len(replies), len(votes))
		case master == old:
			return fmt.Errorf("%s is still the master", old.Addr())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("find master: %w", err)
	}
	return master, nil
}

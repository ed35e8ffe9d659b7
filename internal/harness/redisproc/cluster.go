package redisproc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// ClusterOptions configures [StartCluster]. The zero value selects three shards with
// one replica each, no password and no TLS.
type ClusterOptions struct {
	// Shards is the number of masters. If zero, it is 3.
	Shards int

	// Empty is how many of those masters, counted from the last, have no slots.
	Empty int

	// Replicas is the number of replicas per shard. If zero, it is 1. If
	// negative, there are none.
	Replicas int

	// NodeTimeout sets cluster-node-timeout. If zero, it is one second.
	NodeTimeout time.Duration

	// Args holds extra arguments for all members, as in [Options.Args].
	Args []string

	// Password protects all members.
	Password string

	// TLS makes all members accept only TLS connections.
	TLS bool

	// Partitionable relays the traffic to each member, so that Isolate works. It
	// cannot be combined with TLS.
	Partitionable bool
}

// A Cluster is a Redis Cluster on the loopback interface. A member rejoins it after a
// [Server.Restart] with [Keep], but not with [Wipe]. It is safe for concurrent
// use.
type Cluster struct {
	group
	shards, empty int // as in ClusterOptions
}

// StartCluster starts a cluster and waits until it can fail over: every member
// reports cluster_state:ok and knows all replicas, and the replicas are in sync.
// This takes at least two seconds, for which a new master refuses to serve.
// If ctx is done first, it leaves nothing running and returns an error that wraps
// ctx.Err. The caller must close the cluster.
func StartCluster(ctx context.Context, o ClusterOptions) (*Cluster, error) {
	c := &Cluster{shards: cmp.Or(o.Shards, 3), empty: o.Empty}
	if err := c.start(ctx, o); err != nil {
		return nil, errors.Join(fmt.Errorf("start cluster: %w", err), c.Close())
	}
	return c, nil
}

// Addrs returns the addresses of all members, in the order of Members.
func (c *Cluster) Addrs() []string { return addrs(c.members) }

func (c *Cluster) start(ctx context.Context, o ClusterOptions) (err error) {
	if o.Partitionable {
		c.network = newNetwork()
	}
	if o.TLS {
		if c.certs, err = newCertificates(); err != nil {
			return err
		}
	}
	args := append([]string{
		"--cluster-node-timeout", milliseconds(o.NodeTimeout),
		// Let replicas take over even after a long stall, and keep them in their shard.
		"--cluster-replica-validity-factor", "0", "--cluster-migration-barrier", "1000",
	}, o.Args...)
	for range c.shards * (1 + replicaCount(o.Replicas, 1)) {
		if err := c.addMember(ctx, Options{Cluster: true, Args: args}, o.Password, ""); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context) error{c.assignSlots, c.meet, c.attachReplicas, c.meet} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return poll.Retry(ctx, func() error { return c.checkMembers(ctx) })
}

// assignSlots divides the slots among the masters. It gives each member its own
// epoch, so that there are no collisions to resolve.
func (c *Cluster) assignSlots(ctx context.Context) error {
	for i, s := range c.members {
		if _, err := s.do(ctx, "CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(len(c.members)-i)); err != nil {
			return err
		}
	}
	serving := c.shards - c.empty
	for i, s := range c.members[:serving] {
		args := []string{"CLUSTER", "ADDSLOTS"} // ADDSLOTSRANGE requires Redis 7
		for slot := i * stored.SlotCount / serving; slot < (i+1)*stored.SlotCount/serving; slot++ {
			args = append(args, strconv.Itoa(slot))
		}
		if _, err := s.do(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// meet makes each pair of members exchange their state without waiting for
// gossip, and waits until all know each other.
func (c *Cluster) meet(ctx context.Context) error {
	return poll.Retry(ctx, func() error {
		for i, s := range c.members {
			for _, peer := range c.members[:i] {
				busPort := cmp.Or(peer.busPort, strconv.Itoa(peer.port+busPortOffset))
				if _, err := s.do(ctx, "CLUSTER", "MEET", "127.0.0.1", peer.announcedPort(), busPort); err != nil {
					return err
				}
			}
		}
		// A handshake can time out on a busy machine, so start over eventually.
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return poll.Retry(ctx, func() error {
			for _, s := range c.members {
				v, err := c.view(ctx, s)
				if err != nil {
					return err
				}
				if len(v) != len(c.members) {
					return fmt.Errorf("%s knows %d of %d members", s.Addr(), len(v), len(c.members))
				}
			}
			return nil
		})
	})
}

// attachReplicas makes member i a replica of member i modulo c.shards, and
// waits until it is in sync.
func (c *Cluster) attachReplicas(ctx context.Context) error {
	replicas := make([][]*Server, c.shards)
	for i, s := range c.members[c.shards:] {
		id, err := c.members[i%c.shards].do(ctx, "CLUSTER", "MYID")
		if err != nil {
			return err
		}
		if _, err := s.do(ctx, "CLUSTER", "REPLICATE", id.text); err != nil {
			return err
		}
		replicas[i%c.shards] = append(replicas[i%c.shards], s)
	}
	for i := range replicas {
		if err := waitSynced(ctx, c.members[i], replicas[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkMembers returns nil if every member serves requests and sees all members
// as healthy and in their initial roles.
func (c *Cluster) checkMembers(ctx context.Context) error {
	for _, s := range c.members {
		if err := checkState(ctx, s); err != nil {
			return err
		}
		v, err := c.view(ctx, s)
		if err != nil {
			return err
		}
		for i, peer := range c.members {
			if !v[peer].healthy || i >= c.shards && v[peer].masterID != v[c.members[i%c.shards]].id {
				return fmt.Errorf("%s does not see %s as healthy and in its role", s.Addr(), peer.Addr())
			}
		}
	}
	return nil
}

// checkState returns nil if s reports cluster_state:ok.
func checkState(ctx context.Context, s *Server) error {
	r, err := s.do(ctx, "CLUSTER", "INFO")
	if state := r.info("cluster_state"); err == nil && state != "ok" {
		return fmt.Errorf("%s reports cluster_state:%s", s.Addr(), state)
	}
	return err
}

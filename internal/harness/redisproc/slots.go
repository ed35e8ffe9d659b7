package redisproc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// A clusterNode is a line of CLUSTER NODES.
type clusterNode struct {
	id       string
	masterID string // "-" for a master
	epoch    string
	healthy  bool
	slots    []string // single slots and ranges
}

// A clusterView is what one member knows about all members.
type clusterView map[*Server]clusterNode

// view returns the view of s, without unfinished handshakes.
func (c *Cluster) view(ctx context.Context, s *Server) (clusterView, error) {
	r, err := s.do(ctx, "CLUSTER", "NODES")
	v := clusterView{}
	for line := range strings.Lines(r.text) {
		// id ip:port@bus flags master ping pong epoch link slot...
		f := strings.Fields(line)
		if len(f) < 8 || strings.Contains(f[2], "handshake") {
			continue
		}
		addr, _, _ := strings.Cut(f[1], "@")
		if member := c.member(addr[strings.LastIndex(addr, ":")+1:]); member != nil {
			healthy := f[7] == "connected" && !strings.Contains(f[2], "fail")
			v[member] = clusterNode{id: f[0], masterID: f[3], epoch: f[6], healthy: healthy, slots: f[8:]}
		}
	}
	return v, err
}

// owner returns the master of slot, or nil.
func (v clusterView) owner(slot int) *Server {
	for s, node := range v {
		for _, span := range node.slots {
			from, to, isRange := strings.Cut(span, "-")
			if !isRange {
				to = from
			}
			first, err := strconv.Atoi(from) // fails for a migration, which is in brackets
			last, _ := strconv.Atoi(to)
			if err == nil && first <= slot && slot <= last {
				return s
			}
		}
	}
	return nil
}

// Master returns the member that owns the slot of key, even if it is down. It
// waits until all members that reply agree.
func (c *Cluster) Master(ctx context.Context, key string) (*Server, error) {
	return c.waitOwner(ctx, key, c.members, func(*Server) error { return nil })
}

// WaitNewMaster is like [Cluster.Master] but waits until the owner is not old and
// reports cluster_state:ok. It does not consult old.
func (c *Cluster) WaitNewMaster(ctx context.Context, key string, old *Server) (*Server, error) {
	others := slices.DeleteFunc(c.Members(), func(s *Server) bool { return s == old })
	return c.waitOwner(ctx, key, others, func(owner *Server) error {
		if owner == old {
			return fmt.Errorf("%s is still the master", old.Addr())
		}
		return checkState(ctx, owner)
	})
}

// waitOwner waits until the servers that reply agree on the owner of key and on
// its epoch, and check accepts that owner.
func (c *Cluster) waitOwner(ctx context.Context, key string, servers []*Server, check func(*Server) error) (*Server, error) {
	type claim struct {
		owner *Server
		epoch string
	}
	var owner *Server
	err := poll.Retry(ctx, func() error {
		claims := map[claim]bool{}
		for _, v := range survey(ctx, servers, c.view) {
			owner = v.owner(stored.Slot(key))
			claims[claim{owner, v[owner].epoch}] = true
		}
		if len(claims) != 1 || owner == nil {
			return errors.New("members do not agree on an owner")
		}
		return check(owner)
	})
	if err != nil {
		return nil, fmt.Errorf("find master of %q: %w", key, err)
	}
	return owner, nil
}

// Replicas returns the members that reply and consider themselves replicas of
// master, which may be down.
func (c *Cluster) Replicas(ctx context.Context, master *Server) ([]*Server, error) {
	views := survey(ctx, c.members, c.view)
	if len(views) == 0 || ctx.Err() != nil {
		return nil, fmt.Errorf("find replicas: %w", orContext(ctx, errors.New("no member replies")))
	}
	return slices.DeleteFunc(c.Members(), func(s *Server) bool {
		v := views[s]
		return v[master].id == "" || v[s].masterID != v[master].id
	}), nil
}

// MoveSlot migrates the slot of key, with all its keys, to the master to. Clients
// may keep writing. It returns once all members that reply know the new owner,
// and does nothing if to already owns the slot. An error may leave the migration
// unfinished.
func (c *Cluster) MoveSlot(ctx context.Context, key string, to *Server) error {
	from, err := c.Master(ctx, key)
	if err != nil || from == to {
		return err
	}
	if err := c.migrate(ctx, strconv.Itoa(stored.Slot(key)), from, to); err != nil {
		return fmt.Errorf("move slot of %q: %w", key, err)
	}
	_, err = c.waitOwner(ctx, key, c.members, func(owner *Server) error {
		if owner != to {
			return fmt.Errorf("the owner is %s", owner.Addr())
		}
		return nil
	})
	return err
}

func (c *Cluster) migrate(ctx context.Context, slot string, from, to *Server) error {
	v, err := c.view(ctx, from)
	if err != nil {
		return err
	}
	if v[to].masterID != "-" {
		return errors.New("the destination is not a master of this cluster")
	}
	setSlot := func(s *Server, state string, node *Server) error {
		_, err := s.do(ctx, "CLUSTER", "SETSLOT", slot, state, v[node].id)
		return err
	}
	if err := setSlot(to, "IMPORTING", from); err != nil {
		return err
	}
	if err := setSlot(from, "MIGRATING", to); err != nil {
		return err
	}
	// This loop ends under load, because new keys are created on the destination.
	for {
		keys, err := from.do(ctx, "CLUSTER", "GETKEYSINSLOT", slot, "100")
		if err != nil {
			return err
		}
		if len(keys.items) == 0 {
			break
		}
		args := []string{"MIGRATE", "127.0.0.1", strconv.Itoa(to.port), "", "0", "10000", "REPLACE"}
		if to.password != "" {
			args = append(args, "AUTH", to.password)
		}
		args = append(args, "KEYS")
		for _, key := range keys.items {
			args = append(args, key.text)
		}
		if _, err := from.do(ctx, args...); err != nil {
			return err
		}
	}
	// The destination goes first, or the two would redirect clients to each other.
	if err := setSlot(to, "NODE", to); err != nil {
		return err
	}
	return setSlot(from, "NODE", to)
}

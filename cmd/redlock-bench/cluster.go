package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/embedded"
	"github.com/quorumlock/quorumlock/internal/history"
	"github.com/quorumlock/quorumlock/internal/nodes"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

const (
	// introPatience is how long a node may take to connect and say who it is.
	introPatience = 3 * time.Second
	// lookPatience is how long the whole look at it may take. Going through all its
	// keys, that is many millions.
	lookPatience = 30 * time.Second
	// closePatience is how long everything may take to be released at the end.
	closePatience = 15 * time.Second
)

// cluster is a set of running nodes.
type cluster struct {
	urls    []string       // by which lockers reach them
	harmed  []*nodes.Node  // the same, where they may be
	stop    []func() error // of what this program runs
	lead    time.Duration  // how far a node's timers may run ahead in one step
	durable bool           // no node forgets anything while it is used
}

// up starts the nodes of a set, or takes them as they are. Those that are started write
// everything to disk if onDisk says so.
func (set nodeSet) up(ctx context.Context, onDisk bool) (c *cluster, err error) {
	c = &cluster{durable: set.Kind != kindRemote} // what this program runs it does not restart
	defer func() {
		if err != nil {
			err = errors.Join(err, c.down())
		}
	}()
	switch set.Kind {
	case kindRemote:
		c.urls = set.URLs
	case kindCompose:
		c.harmed, err = nodes.Composed(ctx, set.Project)
	case kindEmbedded:
		c.lead = embedded.Tick
		for range set.Count {
			e, err := embedded.Start(embedded.Options{})
			if err != nil {
				return c, err
			}
			c.urls, c.stop = append(c.urls, "redis://"+e.Addr().String()), append(c.stop, e.Close)
		}
	case kindSpawn:
		for i := range set.Count {
			n, err := nodes.Start(ctx, nodes.Processes{}, onDisk)
			if err != nil {
				return c, fmt.Errorf("node %d of %d: %w", i+1, set.Count, err)
			}
			c.harmed = append(c.harmed, n)
		}
	}
	for _, n := range c.harmed {
		c.urls = append(c.urls, "redis://"+n.Addr())
		c.stop = append(c.stop, func() error { return n.Close(context.WithoutCancel(ctx)) })
	}
	return c, err
}

// down ends the nodes that this program runs.
func (c *cluster) down() error {
	var errs []error
	for _, stop := range slices.Backward(c.stop) {
		errs = append(errs, stop())
	}
	return errors.Join(errs...)
}

// relay puts a proxy before each node, which makes round trips longer by rtt. Everybody
// goes through it from now on.
func (c *cluster) relay(rtt []time.Duration) error {
	through := make([]string, len(c.urls))
	for i, u := range c.urls {
		p, err := redisproc.NewProxy(strings.TrimPrefix(u, "redis://"))
		if err != nil {
			return err
		}
		p.Lag(away(rtt, i))
		if c.harmed != nil {
			c.harmed[i].Proxy, c.harmed[i].Far = p, away(rtt, i)
		}
		through[i] = "redis://" + p.Addr()
		c.stop = append(c.stop, func() error { p.Close(); return nil })
	}
	c.urls = through
	return nil
}

// away is what is added to round trips to a node: each is given one in turn.
func away(rtt []time.Duration, node int) time.Duration {
	if len(rtt) == 0 {
		return 0
	}
	return rtt[node%len(rtt)]
}

// seen is what a look at one node found.
type seen struct {
	url      string // masked
	server   string // such as "redis 7.0.15"
	keys     []string
	counters []string // more keys, of fences, which outlive their locks
	err      error    // why it could not be looked at
}

// look asks every node, past the lock and all at once, who it is and which keys with a
// prefix it has.
func (c *cluster) look(ctx context.Context, prefix string) []seen {
	ctx, cancel := context.WithTimeout(ctx, lookPatience)
	defer cancel()
	found := make([]seen, len(c.urls))
	var group sync.WaitGroup
	for i, u := range c.urls {
		group.Go(func() {
			s := &found[i]
			s.url = masked(u)
			d, err := direct(u)
			if s.err = err; err != nil {
				return
			}
			defer d.Close()
			intro, cancel := context.WithTimeout(ctx, introPatience)
			defer cancel()
			s.server, err = d.Name(intro)
			if s.err = redisaddr.ExplainTLS(err, d.Options()); s.err == nil {
				s.keys, s.counters, s.err = d.Keys(ctx, prefix)
			}
		})
	}
	group.Wait()
	return found
}

// forget removes the counters of fences that were found. Where it cannot, they end by
// themselves.
func (c *cluster) forget(ctx context.Context, found []seen) {
	for i, s := range found {
		d, err := direct(c.urls[i])
		if err != nil {
			continue
		}
		for some := range slices.Chunk(s.counters, 1000) {
			d.Unlink(ctx, some...)
		}
		d.Close()
	}
}

// direct is a client of one node that has nothing to do with a lock's.
func direct(nodeURL string) (nodes.Direct, error) {
	opts, err := redis.ParseURL(nodeURL)
	if err != nil {
		return nodes.Direct{}, fmt.Errorf("%s cannot be read", masked(nodeURL))
	}
	opts.DialTimeout = introPatience
	return nodes.Reach(opts), nil
}

// left are the keys that were found, node by node, and notAsked the nodes that could not
// be looked at.
func left(found []seen) (keys []history.Left, notAsked []seen) {
	for _, s := range found {
		if s.err != nil {
			notAsked = append(notAsked, s)
		}
		for _, k := range s.keys {
			keys = append(keys, history.Left{Node: s.url, Key: k})
		}
	}
	return keys, notAsked
}

// usable says why nothing can be measured on these nodes.
func usable(found []seen) error {
	keys, notAsked := left(found)
	if len(keys) > 0 {
		return fmt.Errorf("%s has key %q, which this run did not make: it is not touched, and nothing was run", keys[0].Node, keys[0].Key)
	}
	if need := quorum.Majority(len(found)); len(found)-len(notAsked) < need {
		errs := []error{fmt.Errorf("%d of %d nodes answer, and %d are needed", len(found)-len(notAsked), len(found), need)}
		for _, s := range notAsked {
			errs = append(errs, fmt.Errorf("%s: %w", s.url, s.err))
		}
		return errors.Join(errs...)
	}
	return nil
}

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/keyname"
	"github.com/quorumlock/quorumlock/internal/lockmode"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// RejectGroups returns an error if s has a Sentinel group or a Cluster. why completes
// the sentence "node N is a Cluster, which".
func (s NodeSet) RejectGroups(why string) error {
	for i, u := range s.URLs {
		switch a := mustParse(u); {
		case a.Sentinel != nil:
			return fmt.Errorf("%s: node %d is a Sentinel group, which %s", s.source(), i+1, why)
		case a.Cluster != nil:
			return fmt.Errorf("%s: node %d is a Cluster, which %s", s.source(), i+1, why)
		}
	}
	return nil
}

// CheckFailover returns an error if a node of s can fail over, unless the flag -strict or
// -best-effort is set.
func (s NodeSet) CheckFailover(strict, bestEffort bool) error {
	if lockmode.Of(strict, bestEffort).AllowsFailover() {
		return nil
	}
	return s.RejectGroups("requires -strict: without it, a failover can give a lock two holders; " +
		"or, if a rare second holder does no harm, pass -best-effort instead")
}

// HasShards reports whether a URL of s has the option shards=3.
func (s NodeSet) HasShards() bool {
	return slices.ContainsFunc(s.URLs, func(u string) bool { return mustParse(u).Sharded })
}

// FindMasters returns the options for the servers that hold the keys of n. For a single
// server, it does not connect. For a Sentinel group or a shard, it returns the current
// master. For a whole Cluster, it returns the master of key, or all masters if key is
// empty. Errors never contain a password.
func (c *Connector) FindMasters(ctx context.Context, n Node, key string) ([]*redis.Options, error) {
	nodeURL := n.URL
	var master redis.Options // without an address
	var addrs []string
	a := mustParse(nodeURL)
	err := c.Certificates.Apply(a.TLSConfig())
	if err != nil {
		return nil, err
	}
	answered := onConnect(c.replyHistory(nodeURL).RecordMaster)
	switch {
	case a.Sentinel != nil:
		o := a.Sentinel
		var sentinel redis.Options
		sentinel, master = redisaddr.SentinelOptions(o)
		sentinel.DialTimeout, master.ReadTimeout = o.DialTimeout, o.ReadTimeout
		addrs, err = c.queryAny(ctx, nodeURL, sentinel, o.SentinelAddrs, func(ctx context.Context, client *redis.Client) ([]string, error) {
			addr, err := redisaddr.AskSentinel(ctx, client, o.MasterName)
			return []string{addr}, err
		})
	case a.Cluster != nil:
		o := a.Cluster
		master = redisaddr.MemberOptions(o)
		master.ReadTimeout = o.ReadTimeout
		addrs, err = c.queryAny(ctx, nodeURL, master, o.Addrs, func(ctx context.Context, client *redis.Client) ([]string, error) {
			return queryCluster(ctx, client, n.Shard, key)
		})
	default:
		a.Options.OnConnect = answered
		return []*redis.Options{a.Options}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find master: %w", err)
	}
	master.Dialer, master.OnConnect = memberDialer(master), answered
	masters := make([]*redis.Options, len(addrs))
	for i, addr := range addrs {
		masters[i] = new(master)
		masters[i].Addr = addr
	}
	return masters, nil
}

// NewClient returns a client that does not retry and obeys context deadlines. It uses
// RESP2 unless opts has a protocol, and does not modify opts.
func NewClient(opts *redis.Options) *redis.Client {
	o := *opts
	o.ContextTimeoutEnabled, o.MaxRetries, o.DialerRetries = true, -1, 1
	o.Protocol = cmp.Or(o.Protocol, 2) // HELLO 3 breaks a connection that all clients of Codis share
	return redis.NewClient(&o)
}

// lookupTimeout limits the search for a group's masters.
const lookupTimeout = 10 * time.Second

// queryAny calls query for all addrs concurrently, so that a server that hangs causes no
// delay, and returns the first successful result.
func (c *Connector) queryAny(ctx context.Context, nodeURL string, opts redis.Options, addrs []string, query func(context.Context, *redis.Client) ([]string, error)) ([]string, error) {
	type answer struct {
		masters []string
		err     error
	}
	answers := make(chan answer, len(addrs))
	var queries sync.WaitGroup
	defer queries.Wait()
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	opts.Dialer = memberDialer(opts)
	for _, addr := range addrs {
		opts.Addr, opts.OnConnect = addr, onConnect(func() { c.replyHistory(nodeURL).RecordAnswer(addr) })
		client := NewClient(&opts)
		defer client.Close() // interrupts query
		queries.Go(func() {
			masters, err := query(ctx, client)
			if err != nil {
				err = fmt.Errorf("%s: %w", addr, c.Explain(err, nodeURL, client.Options()))
			}
			answers <- answer{masters, err}
		})
	}
	var failure error
	for range addrs {
		select {
		case <-ctx.Done():
			return nil, cmp.Or(failure, ctx.Err())
		case a := <-answers:
			if a.err == nil {
				return a.masters, nil
			}
			failure = redisaddr.ChooseFailure(failure, a.err)
		}
	}
	return nil, failure
}

// queryCluster returns the address of the master of shard, or else of key, or of all masters
// if key is empty too.
func queryCluster(ctx context.Context, c *redis.Client, shard keyname.Shard, key string) (masters []string, err error) {
	own := c.Options().Addr
	if key != "" && !shard.IsShard() {
		master, err := redisaddr.AskMember(ctx, c, own, key)
		return []string{master}, err
	}
	//lint:ignore SA1019 Redis 6 has no CLUSTER SHARDS.
	slots, err := c.ClusterSlots(ctx).Result()
	if err != nil {
		return nil, err
	}
	for _, s := range slots {
		if len(s.Nodes) > 0 && (!shard.IsShard() || s.Start <= shard.Slot && shard.Slot <= s.End) {
			masters = append(masters, redisaddr.ResolveMember(s.Nodes[0].Addr, own))
		}
	}
	if len(masters) == 0 && shard.IsShard() {
		return nil, fmt.Errorf("slot %d is not assigned", shard.Slot)
	}
	if len(masters) == 0 {
		return nil, errors.New("the cluster has no slots assigned")
	}
	return slices.Compact(slices.Sorted(slices.Values(masters))), nil
}

// identify returns a name for the node at a, and a key that is equal for duplicates.
func identify(a redisaddr.Address) (name, key string) {
	switch {
	case a.Sentinel != nil:
		o := a.Sentinel
		name = o.MasterName + "@" + strings.ToLower(slices.Min(o.SentinelAddrs))
		return name, name + "/" + strconv.Itoa(o.DB)
	case a.Cluster != nil:
		name = "cluster:" + strings.ToLower(slices.Min(a.Cluster.Addrs))
		return name, name
	}
	key = a.Options.Addr + "/" + strconv.Itoa(a.Options.DB)
	if a.Options.Network == "tcp" {
		key = strings.ToLower(key)
	}
	return a.Options.Addr, key
}

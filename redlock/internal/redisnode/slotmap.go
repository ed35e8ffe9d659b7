package redisnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// fromSlotMap returns a node for a cluster client with its own ClusterSlots. That usually
// describes servers that are not in cluster mode, as in redis.NewFailoverClusterClient.
func fromSlotMap(c clusterClient) *redisNode {
	opts := c.Options()
	m := &slotMap{client: c, servers: memberOptions{cluster: opts, byAddr: map[string]redis.Options{}}, spare: newSpareCalls(opts.PoolSize, opts.MaxActiveConns)}
	n := newNode(&redis.Options{Addr: failoverAddr, DialTimeout: opts.DialTimeout})
	n.findMaster = m.findMaster
	return n
}

// A slotMap finds masters with a client's ClusterSlots function. It calls that directly,
// because all reloads by the client wait for the same call.
type slotMap struct {
	client  clusterClient // the application's client, whose ClusterSlots is called
	servers memberOptions // the client's connection options for each address
	spare   spareCalls    // limits the additional calls of ClusterSlots that hedge makes
	calls   atomic.Int64  // numbers the calls of ClusterSlots

	mu         sync.Mutex          // guards the fields below
	latest     []redis.ClusterSlot // the result of the newest call of ClusterSlots that has succeeded
	latestCall int64               // number of the call that returned latest, or zero
}

// findMaster returns the options for a connection to n's master. It uses an earlier result if
// ClusterSlots fails, or takes over a quarter of DialTimeout, as when a sentinel hangs.
func (m *slotMap) findMaster(ctx context.Context, n *redisNode, _ time.Duration) (*redis.Options, error) {
	key := n.keys.slotKey()
	loaded := make(chan error, 1)
	go func() {
		_, err := hedge(ctx, m.spare, m.load, func(struct{}) {})
		loaded <- err
	}()
	var err error
	select {
	case err = <-loaded:
	case <-time.After(n.opts.DialTimeout / 4):
		if master := m.earlierMaster(key); master != nil {
			return master, nil
		}
		err = <-loaded
	}
	if err == nil {
		return m.latestMaster(key)
	}
	if master := m.earlierMaster(key); master != nil && !errors.Is(err, redis.ErrClosed) {
		return master, nil
	}
	return nil, explainClientError(err)
}

// load calls ClusterSlots, and keeps the result unless a later call has overtaken it.
func (m *slotMap) load(ctx context.Context) (struct{}, error) {
	call := m.calls.Add(1)
	slots, err := m.client.Options().ClusterSlots(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil && call > m.latestCall {
		m.latest, m.latestCall = slots, call
	}
	return struct{}{}, err
}

// latestMaster returns the master of key according to the latest result of load.
func (m *slotMap) latestMaster(key string) (*redis.Options, error) {
	m.mu.Lock()
	slots := m.latest
	m.mu.Unlock()
	slot := stored.Slot(key)
	for _, s := range slots {
		if s.Start <= slot && slot <= s.End && len(s.Nodes) > 0 {
			return new(m.servers.get(s.Nodes[0].Addr)), nil
		}
	}
	return nil, fmt.Errorf("find master: the client's ClusterSlots names no server for slot %d", slot)
}

// earlierMaster returns the master of key according to m.latest and the client's cached slot map, or
// nil. If they disagree, it returns nil: either may name a replaced master that still accepts writes.
func (m *slotMap) earlierMaster(key string) *redis.Options {
	own, _ := m.latestMaster(key)
	cached, err := m.client.MasterForKey(cacheOnly(), key)
	switch {
	case err != nil:
		return own
	case own != nil && own.Addr != cached.Options().Addr:
		return nil
	}
	return cached.Options()
}

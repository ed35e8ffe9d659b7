package redisnode

import (
	"cmp"
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// fromClusterClient returns a node for a master that d finds in the cluster behind its client.
func fromClusterClient(d *directory) *redisNode {
	n := newNode(&redis.Options{DialTimeout: d.client.Options().DialTimeout})
	n.opts.DialTimeout = max(n.opts.DialTimeout, 2*n.opts.DialTimeout) // for the lookup and the connection, unless that overflows
	n.discovery, n.name, n.needsTag, n.directory, n.findMaster = viaCluster, viaCluster, true, d, d.findMaster
	if len(d.seeds) > 0 {
		n.name += ":" + d.seeds[0]
	}
	return n
}

// newClientDirectory returns the directory of the cluster behind c. It sends nothing through
// c, which asks one server at a time and waits for each to time out.
func newClientDirectory(c clusterClient) *directory {
	servers := &memberOptions{cluster: c.Options(), byAddr: map[string]redis.Options{}}
	return &directory{seeds: slices.Clone(c.Options().Addrs), client: c, servers: servers, ask: askAsClient}
}

// cacheOnly returns a context with which a cluster client answers from its cached slot
// map, or fails. It runs no command, so hooks do not see it.
func cacheOnly() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// cachedMembers returns the addresses in the cached slot map of d's client, if d has a client. It
// also saves in d.servers the options that the client uses for them.
func (d *directory) cachedMembers() (addrs []string) {
	if d.client == nil {
		return nil
	}
	var mu sync.Mutex // guards addrs
	d.client.ForEachShard(cacheOnly(), func(_ context.Context, member *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		// NewClient may have rewritten Addr, so look for the address that it was given.
		opts := member.Options()
		candidates := append(slices.Clip(d.seeds), resolveAsClient(opts.NodeAddress, d.seeds[0]))
		if i := slices.IndexFunc(candidates, func(addr string) bool { return d.options(addr).Addr == opts.Addr }); i >= 0 {
			d.servers.set(candidates[i], opts)
			addrs = append(addrs, candidates[i])
		}
		return nil
	})
	return addrs
}

// askAsClient asks the cluster member at addr for key's master and the cluster's members. It
// implements directory.ask, and resolves addresses as a go-redis cluster client does.
func askAsClient(ctx context.Context, c *redisConn, addr, key string) (master string, members memberList, err error) {
	master, members, err = c.locateKey(ctx, addr, key, resolveAsClient)
	if len(members) == 0 && c.isStandalone() { // a proxy may list the members of a cluster without being one
		return "", nil, errors.New("server has cluster support disabled: use redis.NewClient")
	}
	return resolveAsClient(master, addr), members, err
}

// resolveAsClient is like [redisaddr.ResolveMember], but as in go-redis, a loopback
// address and port 0 also stand for those of the server that replied.
func resolveAsClient(addr, replied string) string {
	host, port, _ := net.SplitHostPort(redisaddr.ResolveMember(addr, replied))
	repliedHost, repliedPort, _ := net.SplitHostPort(replied)
	name := strings.ToLower(repliedHost)
	local := net.ParseIP(name).IsLoopback() || name == "localhost" || strings.HasSuffix(name, ".docker.internal")
	if net.ParseIP(host).IsLoopback() && !local {
		host = cmp.Or(repliedHost, host)
	}
	if port == "0" {
		port = repliedPort
	}
	return net.JoinHostPort(host, port)
}

// memberOptions holds the options with which a cluster client connects to each address.
type memberOptions struct {
	cluster *redis.ClusterOptions // the client's options, from which each member's are derived

	mu     sync.Mutex               // guards byAddr, and is held during calls of NewClient
	byAddr map[string]redis.Options // connection options by the member's address
}

// get returns the options for addr. The application's NewClient may change any of them,
// so get calls it, once for each address. It does not close the resulting client, which has
// no connections unless the application uses it too.
func (m *memberOptions) get(addr string) redis.Options {
	m.mu.Lock()
	defer m.mu.Unlock()
	if opts, ok := m.byAddr[addr]; ok {
		return opts
	}
	opts := &redis.Options{
		Addr: addr, NodeAddress: addr, OTelRecorder: noRecorder{},
		// In any other mode, redis.NewClient waits for a DNS lookup of addr.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	from, to := reflect.ValueOf(m.cluster).Elem(), reflect.ValueOf(opts).Elem()
	for name, taken := range CopiedOptions {
		if field := from.FieldByName(name); taken && field.IsValid() {
			to.FieldByName(name).Set(field)
		}
	}
	if m.cluster.NewClient != nil {
		opts = m.cluster.NewClient(opts).Options()
	}
	m.byAddr[addr] = connOptions(opts)
	return m.byAddr[addr]
}

// set replaces the options for addr with those that the client uses now.
func (m *memberOptions) set(addr string, opts *redis.Options) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.byAddr[addr] = connOptions(opts)
}

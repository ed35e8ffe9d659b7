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
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// fromClusterClient returns a node for a master that d finds in the cluster behind c.
func fromClusterClient(c clusterClient, d *clientDirectory) *redisNode {
	opts := c.Options()
	n := newNode(&redis.Options{DialTimeout: opts.DialTimeout})
	n.opts.DialTimeout = max(n.opts.DialTimeout, 2*n.opts.DialTimeout) // for the lookup and the connection, unless that overflows
	n.discovery, n.name, n.needsTag, n.findMaster = viaCluster, viaCluster, true, d.findMaster
	if len(opts.Addrs) > 0 {
		n.name += ":" + opts.Addrs[0]
	}
	return n
}

// A clientDirectory is the directory of the cluster behind a client. It sends nothing
// through that client, which asks one server at a time and waits for each to time out.
type clientDirectory struct {
	directory
	client clusterClient
}

func newClientDirectory(c clusterClient) *clientDirectory {
	opts := c.Options()
	return &clientDirectory{directory{seeds: slices.Clone(opts.Addrs), servers: &memberOptions{cluster: opts}, ask: askAsClient}, c}
}

// findMaster implements group.findMaster. Like the client, it returns to the seeds only
// if no member answers, because a former member's address may lead to another cluster.
func (d *clientDirectory) findMaster(ctx context.Context, n *redisNode, limit time.Duration) (*redis.Options, error) {
	members := slices.Concat(d.knownMembers(), d.cachedMembers())
	seeds := slices.DeleteFunc(slices.Clone(d.seeds), func(seed string) bool { return slices.Contains(members, seed) })
	var failure error
	for _, addrs := range [][]string{members, seeds} {
		if len(addrs) == 0 {
			continue
		}
		master, listed, err := d.lookUp(ctx, n, addrs, limit)
		if err == nil {
			return new(d.options(master)), nil
		}
		failure = redisaddr.ChooseFailure(failure, err)
		if listed || ctx.Err() != nil {
			break
		}
	}
	return nil, cmp.Or(failure, errors.New("the client has no addresses: set ClusterOptions.Addrs"))
}

// cacheOnly returns a context with which a cluster client answers from its cached slot
// map, or fails. It runs no command, so hooks do not see it.
func cacheOnly() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// cachedMembers returns the addresses in the client's slot map, if it has loaded one.
func (d *clientDirectory) cachedMembers() (addrs []string) {
	if len(d.seeds) == 0 {
		return nil
	}
	var mu sync.Mutex // guards cached
	var cached []*redis.Options
	d.client.ForEachShard(cacheOnly(), func(_ context.Context, member *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		cached = append(cached, member.Options())
		return nil
	})
	for _, opts := range cached {
		// NewClient may have rewritten Addr, so look for the address that it was given.
		candidates := append(slices.Clip(d.seeds), resolveAsClient(opts.NodeAddress, d.seeds[0]))
		if i := slices.IndexFunc(candidates, func(addr string) bool { return d.options(addr).Addr == opts.Addr }); i >= 0 {
			d.servers.set(candidates[i], opts)
			addrs = append(addrs, candidates[i])
		}
	}
	return addrs
}

// askAsClient implements directory.ask for a cluster client.
func askAsClient(ctx context.Context, c *redisConn, addr, key string) (master string, members []string, err error) {
	master, members, err = c.locateKey(ctx, addr, key)
	if len(members) == 0 && c.isStandalone() { // a proxy may list the members of a cluster without being one
		return "", nil, errors.New("server has cluster support disabled: use redis.NewClient")
	}
	for i, member := range members {
		members[i] = resolveAsClient(member, addr)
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
	cluster *redis.ClusterOptions

	mu     sync.Mutex // guards byAddr, and is held during calls of NewClient
	byAddr map[string]redis.Options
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
	for name, taken := range Taken {
		if field := from.FieldByName(name); taken && field.IsValid() {
			to.FieldByName(name).Set(field)
		}
	}
	if m.cluster.NewClient != nil {
		opts = m.cluster.NewClient(opts).Options()
	}
	return m.setLocked(addr, opts)
}

// set replaces the options for addr with those that the client uses now.
func (m *memberOptions) set(addr string, opts *redis.Options) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setLocked(addr, opts)
}

func (m *memberOptions) setLocked(addr string, opts *redis.Options) redis.Options {
	if m.byAddr == nil {
		m.byAddr = map[string]redis.Options{}
	}
	m.byAddr[addr] = connOptions(opts)
	return m.byAddr[addr]
}

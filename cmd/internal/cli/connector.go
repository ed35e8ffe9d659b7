package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/internal/redisreply"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// A Connector finds the servers of nodes for a command that does not go through a
// Locker, and explains failures to reach them. Nodes are identified by their URLs from
// a NodeSet. The zero value is ready for concurrent use.
type Connector struct {
	Certificates redisaddr.Certificates // for the nodes with TLS

	replyHistories sync.Map // by node URL, a *redisaddr.Contact: which of its servers have replied
}

// replyHistory returns the record of which servers of a node have replied, creating it if necessary.
func (c *Connector) replyHistory(nodeURL string) *redisaddr.Contact {
	history, _ := c.replyHistories.LoadOrStore(nodeURL, new(redisaddr.Contact))
	return history.(*redisaddr.Contact)
}

// Explain adds advice about TLS to err, an error from the server of a node that opts
// describes. It returns nil if err is nil.
func (c *Connector) Explain(err error, nodeURL string, opts *redis.Options) error {
	history, advice := c.replyHistory(nodeURL), TLSAdvice(err)
	// With TLS 1.3, a server rejects a client after the handshake, and a failed write hides the
	// alert. So suggest a client certificate if a write fails before the server has ever replied.
	call, ok := errors.AsType[*os.SyscallError](err)
	if ok && call.Syscall == "write" && opts.TLSConfig != nil && !history.Answered(opts.Addr) {
		advice = clientCertificateHint
	}
	if advice != "" {
		return fmt.Errorf("%w (%s)", err, advice)
	}
	return history.ExplainTLS(err, opts)
}

// FindMasters returns the options for the servers that hold the keys of n. For a single server, it
// does not connect. For a Sentinel group or a shard, it returns the current master. For a whole
// Cluster, it returns the master of key, or all masters if key is empty. Errors never contain a password.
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

// NewClient returns a client that does not retry and obeys context deadlines. It rejects replies that
// could exhaust memory, uses RESP2 unless opts has a protocol, and does not modify opts.
func NewClient(opts *redis.Options) *redis.Client {
	o := *opts
	o.ContextTimeoutEnabled, o.MaxRetries, o.DialerRetries = true, -1, 1
	o.Protocol = cmp.Or(o.Protocol, 2) // HELLO 3 breaks a connection that all clients of Codis share
	o.DialTimeout = cmp.Or(o.DialTimeout, defaultDialTimeout)
	dial := o.Dialer
	if dial == nil {
		dial = redis.NewDialer(&o)
	}
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return redisreply.LimitConn(conn, maxReplyBytes), nil
	}
	return redis.NewClient(&o)
}

// maxReplyBytes limits the replies to one command or pipeline. If GETRANGE is denied, commands read
// whole values, and one of the application's may have 512 MiB.
const maxReplyBytes = 1 << 30

// lookupTimeout limits the search for the masters of a Sentinel group or Cluster.
const lookupTimeout = 10 * time.Second

// queryAny calls query with a client for each of addrs, and returns the first successful result. The
// calls are concurrent, so that a server that hangs causes no delay.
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

// queryCluster returns the addresses of masters, as the Cluster member c reports them. It returns the
// master of shard if that is set, otherwise the master of key, or all masters if key is empty too.
func queryCluster(ctx context.Context, c *redis.Client, shard stored.Shard, key string) (masters []string, err error) {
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

// defaultDialTimeout is go-redis' default for DialTimeout.
const defaultDialTimeout = 5 * time.Second

// memberDialer returns a TLS dialer for the servers of a Sentinel group or Cluster, or nil without
// TLS. Like a Locker, it accepts a certificate for the URL's first host or for the server's own.
func memberDialer(opts redis.Options) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if opts.TLSConfig == nil {
		return nil
	}
	opts.DialTimeout = cmp.Or(opts.DialTimeout, defaultDialTimeout)
	own := opts
	own.TLSConfig = opts.TLSConfig.Clone()
	own.TLSConfig.ServerName = ""
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := redis.NewDialer(&opts)(ctx, network, addr)
		if errors.As(err, new(x509.HostnameError)) {
			return redis.NewDialer(&own)(ctx, network, addr)
		}
		return conn, err
	}
}

// onConnect returns a hook for redis.Options.OnConnect that calls record. go-redis runs
// it after the server's first reply.
func onConnect(record func()) func(context.Context, *redis.Conn) error {
	return func(context.Context, *redis.Conn) error {
		record()
		return nil
	}
}

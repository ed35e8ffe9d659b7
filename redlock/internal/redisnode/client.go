package redisnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// A clusterClient is a *redis.ClusterClient, or a type that embeds one.
type clusterClient interface {
	Options() *redis.ClusterOptions
	ForEachShard(context.Context, func(context.Context, *redis.Client) error) error
	MasterForKey(context.Context, string) (*redis.Client, error)
}

// FromClient returns a node for the master behind c, or nil if c is nil. If c is of
// an unsupported kind, [Bind] rejects the node.
func FromClient(c redis.UniversalClient) node.Node {
	if c == nil || c == (*redis.Client)(nil) || c == (*redis.ClusterClient)(nil) {
		return nil
	}
	var n *redisNode
	switch c := c.(type) {
	case interface{ Options() *redis.Options }:
		n = newNode(c.Options())
		if n.discovery == viaSentinel {
			n.opts.Dialer = sentinelDialer(c.Options())
		}
	case clusterClient:
		if c.Options().ClusterSlots != nil {
			n = fromSlotMap(c)
		} else {
			n = fromClusterClient(newClientDirectory(c))
		}
	default:
		n = newNode(&redis.Options{})
		n.name = fmt.Sprintf("%T", c)
		n.unsupported = fmt.Errorf("FromClient does not support %T: pass a *redis.Client or *redis.ClusterClient%s", c, clientFix(c))
	}
	n.failsOver = n.discovery != ""
	return n
}

// clientFix returns advice to append to the rejection of c, if c is a Ring or the application's
// own type. Unwrapping the latter would silently drop a prefix that it adds to keys.
func clientFix(c redis.UniversalClient) string {
	switch c.(type) {
	case *redis.Client:
		return ""
	case *redis.Ring:
		return "; for a Ring, create one node for each shard with Dial or Redis; those nodes do not exclude " +
			"locks taken through the Ring, so to replace such locks, set a new Config.KeyPrefix and deploy twice " +
			"(see https://github.com/quorumlock/quorumlock/blob/main/docs/redsync.md#deploying-twice)"
	}
	return "; for a wrapper, pass the client inside it, and move any prefix that it adds to Config.KeyPrefix"
}

// A dialFunc opens a socket. It is the type of redis.Options.Dialer.
type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// sentinelDialer returns a dialer for the master of the Sentinel client that has opts.
// go-redis reveals neither the sentinels nor the master's name, so only the client's
// Dialer can ask them.
func sentinelDialer(opts *redis.Options) dialFunc {
	dial, spare := opts.Dialer, newSpareCalls(opts.PoolSize, opts.MaxActiveConns)
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		// Stop adding calls once one starts to connect: it has the sentinels' reply, and more would only
		// burden a slow master. Despite its name, httptrace reports on every net.Dialer.
		ctx, stopHedging := context.WithCancel(ctx)
		defer stopHedging()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{ConnectStart: func(_, _ string) { stopHedging() }})
		conn, err := hedge(ctx, spare,
			func(ctx context.Context) (net.Conn, error) { return dial(ctx, network, addr) },
			func(late net.Conn) { late.Close() })
		return conn, explainClientError(err)
	}
}

// explainClientError returns err, an error of the application's client while it asked the sentinels
// for the master, as one line that includes the fix if that is known.
func explainClientError(err error) error {
	if err == nil {
		return nil
	}
	// go-redis joins the errors of all sentinels, one per line.
	text, _, _ := strings.Cut(err.Error(), "\n")
	var fix string
	switch {
	case errors.Is(err, redis.ErrClosed):
		fix = "the client passed to FromClient must stay open: close the Locker first"
	case errors.Is(err, redis.Nil):
		return errors.New("the sentinels know no master with the client's name: check MasterName")
	case redis.IsAuthError(err):
		fix = "check SentinelUsername and SentinelPassword"
	case strings.Contains(text, "ERR unknown command"):
		fix = "SentinelAddrs must list sentinels, usually on port 26379"
	default:
		return singleLineError{text, err}
	}
	return singleLineError{text + " (" + fix + ")", err}
}

// A singleLineError wraps a go-redis error that may have many lines, and gives it a one-line text.
type singleLineError struct {
	text string // the first line of the original error, followed by any advice
	err  error  // the original error
}

func (e singleLineError) Error() string { return e.text }
func (e singleLineError) Unwrap() error { return e.err }

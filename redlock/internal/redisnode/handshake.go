package redisnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// open puts a go-redis client on the socket. When that has ended the client cannot
// get another.
func (c *redisConn) open(ctx context.Context, o redis.Options) error {
	o, err := subscribeCredentials(ctx, o, &c.credentials)
	var once sync.Once
	o.Dialer = func(context.Context, string, string) (net.Conn, error) {
		err := net.ErrClosed
		once.Do(func() { err = nil })
		return c.socket, err
	}
	o.ReadTimeout, o.WriteTimeout, o.PoolTimeout = c.limit, c.limit, c.limit
	o.OnConnect = c.handshake.wrapOnConnect(o.OnConnect)
	c.client = redis.NewClient(&o)
	c.conn = c.client.Conn()
	return err
}

// handshakeResult is how go-redis' handshake has ended. Which of the commands behind it have
// an error does not say that: it differs from version to version.
type handshakeResult struct {
	mu      sync.Mutex
	reached bool  // its last step, OnConnect, has been taken,
	err     error // and this came of it
}

// wrapOnConnect is an OnConnect that takes note of what comes of the user's own.
func (w *handshakeResult) wrapOnConnect(own func(context.Context, *redis.Conn) error) func(context.Context, *redis.Conn) error {
	return func(ctx context.Context, conn *redis.Conn) (err error) {
		if own != nil {
			err = own(ctx, conn)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.reached, w.err = true, err
		return err
	}
}

// failure is why there is no connection, or nil. said is the error of what was sent behind
// the handshake.
func (w *handshakeResult) failure(said error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.reached {
		return cmp.Or(said, errors.New("the handshake has not been finished"))
	}
	return w.err
}

// notReadyError is err if that is no refusal to say what the node is: it will answer when it is
// let do so, or when this client has logged in. To take it for one that never says would
// give up the quarantine where AllowUnidentified is set.
func notReadyError(err error) error {
	for _, code := range []string{"NOAUTH", "BUSY", "LOADING", "MASTERDOWN", "CLUSTERDOWN", "TRYAGAIN"} {
		if redis.HasErrorPrefix(err, code+" ") {
			if code == "BUSY" {
				return fmt.Errorf("%w (%s)", err, rediserr.BusyPasses)
			}
			return err
		}
	}
	return nil
}

// identify learns whom the connection has reached, as far as the user may ask.
func (c *redisConn) identify(ctx context.Context) error {
	c.calling.Lock()
	defer c.calling.Unlock()
	pipe := c.conn.Pipeline()
	id := pipe.ClientID(ctx)
	info := pipe.Info(ctx) // all sections: before version 7 it takes one or all
	_, err := pipe.Exec(ctx)
	if failed := c.handshake.failure(err); failed != nil {
		return failed
	}
	if err != nil && !rediserr.Is(err) {
		return err
	}
	if err := cmp.Or(notReadyError(info.Err()), notReadyError(id.Err())); err != nil {
		return err
	}
	about := parseInfo(info.Val())
	c.peer = peerFromInfo(about)
	if info.Err() != nil {
		c.peer.Untold = info.Err().Error()
	}
	c.peer.RoundTrip = max(1, c.socket.roundTrip)
	if id.Err() == nil {
		c.peer.ID = id.Val()
	}
	major, _, _ := strings.Cut(about["redis_version"], ".")
	v, err := strconv.Atoi(major)
	c.dialect.plain = err == nil && v < 7
	if c.dialect.perKey = isClusterMode(about); !c.dialect.perKey {
		return nil
	}
	cluster, said := c.conn.ClusterInfo(ctx).Result()
	if said != nil && !rediserr.Is(said) {
		return said
	}
	if err := notReadyError(said); err != nil {
		return err
	}
	if c.peer.ClusterNodes, err = strconv.Atoi(parseInfo(cluster)["cluster_known_nodes"]); err != nil {
		c.peer.ClusterNodes = -1
		if said != nil {
			c.peer.Untold = said.Error()
		}
	}
	return nil
}

// peerFromInfo is what INFO says.
func peerFromInfo(info map[string]string) node.Peer {
	up, err := strconv.ParseInt(info["uptime_in_seconds"], 10, 32)
	if err != nil {
		up = 0 // nonsense is no proof that it has not just started
	}
	data := info["master_replid"]
	if before := info["master_replid2"]; before != "" && strings.Trim(before, "0") == "" {
		data = "" // it has followed nobody; the id itself changes with every first replica
	}
	return node.Peer{
		RunID:         info["run_id"],
		Uptime:        time.Duration(up) * time.Second,
		ReplicationID: data,
		Replica:       info["role"] != "" && info["role"] != "master",
		Volatile:      info["aof_enabled"] == "0",
	}
}

// isClusterMode is whether INFO is that of a node in cluster mode. Redis says it
// twice; Valkey calls the mode server_mode.
func isClusterMode(info map[string]string) bool {
	return info["cluster_enabled"] == "1" || info["redis_mode"] == "cluster"
}

// parseInfo reads the name:value lines of INFO.
func parseInfo(info string) map[string]string {
	m := make(map[string]string)
	for line := range strings.Lines(info) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			m[name] = value
		}
	}
	return m
}

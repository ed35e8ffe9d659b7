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

// open creates a go-redis client that uses c.socket and cannot reconnect.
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

// A handshakeResult records the outcome of the go-redis handshake. It cannot be
// inferred from the errors of the first commands, which vary between versions.
type handshakeResult struct {
	mu      sync.Mutex
	reached bool  // the handshake reached its last step, OnConnect
	err     error // the result of OnConnect
}

// wrapOnConnect returns an OnConnect hook that calls the user's hook, if any,
// and records the result.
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

// failure returns the handshake's error, or nil if it succeeded. clientErr is the
// error from the first commands sent on the connection.
func (w *handshakeResult) failure(clientErr error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.reached {
		return cmp.Or(clientErr, errors.New("handshake did not complete"))
	}
	return w.err
}

// notReadyError returns err if it means that the node is temporarily
// unavailable or requires authentication, and nil otherwise. Such a node must
// not be treated as unidentified: with AllowUnidentified, it would skip its
// quarantine.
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

// identify sets c.peer and c.dialect from CLIENT ID, INFO and CLUSTER INFO, as
// far as the ACL allows them.
func (c *redisConn) identify(ctx context.Context) error {
	c.calling.Lock()
	defer c.calling.Unlock()
	pipe := c.conn.Pipeline()
	id := pipe.ClientID(ctx)
	info := pipe.Info(ctx) // before Redis 7, INFO does not accept a list of sections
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
	c.sentinel = isSentinel(about)
	c.peer.Failover = c.discovery != ""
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
	cluster, clientErr := c.conn.ClusterInfo(ctx).Result()
	if clientErr != nil && !rediserr.Is(clientErr) {
		return clientErr
	}
	if err := notReadyError(clientErr); err != nil {
		return err
	}
	if c.peer.ClusterNodes, err = strconv.Atoi(parseInfo(cluster)["cluster_known_nodes"]); err != nil {
		c.peer.ClusterNodes = -1
		if clientErr != nil {
			c.peer.Untold = clientErr.Error()
		}
	}
	return nil
}

// peerFromInfo builds a Peer from the fields of INFO.
func peerFromInfo(info map[string]string) node.Peer {
	up, err := strconv.ParseInt(info["uptime_in_seconds"], 10, 32)
	if err != nil {
		up = 0 // to be safe, assume that the node has just started
	}
	data := info["master_replid"]
	if before := info["master_replid2"]; before != "" && strings.Trim(before, "0") == "" {
		data = "" // the node was never a replica; ignore master_replid, which also changes when a first replica attaches
	}
	p := node.Peer{
		RunID:         info["run_id"],
		Uptime:        time.Duration(up) * time.Second,
		ReplicationID: data,
		Replica:       info["role"] != "" && info["role"] != "master",
		Volatile:      info["aof_enabled"] == "0",
		Version:       info["redis_version"],
	}
	if policy := info["maxmemory_policy"]; policy != "noeviction" && info["maxmemory"] != "0" {
		p.Eviction = policy
	}
	if micros, err := strconv.ParseInt(info["server_time_usec"], 10, 64); err == nil {
		p.Time = time.UnixMicro(micros)
	}
	return p
}

// isClusterMode reports whether info comes from a node in cluster mode. Redis
// sets both fields checked here; Valkey renames redis_mode to server_mode.
func isClusterMode(info map[string]string) bool {
	return info["cluster_enabled"] == "1" || info["redis_mode"] == "cluster"
}

// isSentinel reports whether info comes from a sentinel.
func isSentinel(info map[string]string) bool {
	return cmp.Or(info["redis_mode"], info["server_mode"]) == "sentinel"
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

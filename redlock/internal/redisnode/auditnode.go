package redisnode

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// retestInterval is how long audits skip an optional command that a server has rejected.
const retestInterval = 5 * time.Minute

// ForAudits returns a node that reaches the same server as n and is meant for repeated calls of
// [node.Conn.Facts]. It skips optional commands that the server has rejected, so that they do not
// fill its ACL log, until retestInterval has passed or the server restarts. Commands that locking
// needs are tested every time, and so are the scripts, including those for fencing tokens if fenced
// is set. If n was not created by this package, ForAudits returns n.
func ForAudits(n node.Node, fenced bool) node.Node {
	// Naming *redisNode here would link go-redis into programs without Redis nodes.
	if r, ok := n.(interface{ forAudits(bool) node.Node }); ok {
		return r.forAudits(fenced)
	}
	return n
}

// forAudits returns an auditNode copy of n. If fenced is set, it also tests what fencing tokens need.
func (n *redisNode) forAudits(fenced bool) node.Node {
	a := &auditNode{redisNode: *n, fenced: fenced}
	a.opts.DisableIdentity = true // CLIENT SETINFO is often denied, and unknown before Redis 7.2
	return a
}

// An auditNode is a node for repeated audits, which remembers rejected commands. See [ForAudits].
type auditNode struct {
	redisNode
	fenced bool // audits also test what fencing tokens need

	mu       sync.Mutex    // guards the fields below
	rejected rejections    // optional commands that audits skip; replaced, never modified
	runID    string        // server process that rejected the commands
	testedAt clock.Instant // when all commands were last tested
}

// Connect opens a connection whose Facts method skips the optional commands that n has seen rejected.
func (n *auditNode) Connect(ctx context.Context, limit time.Duration) (node.Conn, error) {
	c, err := n.redisNode.Connect(ctx, limit)
	if err != nil {
		return nil, err
	}
	return auditConn{c.(*redisConn), n}, nil
}

// An auditConn is a connection whose Facts also tries the scripts, and remembers rejected commands.
type auditConn struct {
	*redisConn
	node *auditNode // the node that opened the connection
}

// Facts implements [node.Conn]. It also makes dry runs of the scripts and tests the permissions for
// Config.Fair, but skips the optional commands in c.node.rejected.
func (c auditConn) Facts(ctx context.Context, key string, clk clock.Clock) (*node.Facts, error) {
	n, now := c.node, clk.Now()
	n.mu.Lock()
	known, testedAt := n.rejected, n.testedAt
	if testedAt.IsZero() || now.Upper(testedAt) >= retestInterval || n.runID != c.peer.RunID {
		known, testedAt = nil, now
	}
	n.mu.Unlock()

	key = c.keys.tagKey(key)
	f, err := c.queryFacts(ctx, key, clk, known)
	if err == nil && canTryScripts(f, n.fenced) {
		err = c.tryScripts(ctx, key, n.fenced, known, f)
	}
	if err == nil && c.flagKey != "" && f.RefusedWrites == "" { // see queryFacts
		err = c.checkFairPermissions(known, f)
	}
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rejected, n.runID, n.testedAt = optionalRejections(f, n.fenced), c.peer.RunID, testedAt
	return f, nil
}

// optionalRejections returns the rejected commands in f that locking does not need.
func optionalRejections(f *node.Facts, fenced bool) rejections {
	optional := []string{"config|get", "client|id", "client|kill", "publish", "subscribe"}
	if f.RunID != "" {
		optional = append(optional, "ping") // health checks use INFO
	}
	if !fenced {
		optional = append(optional, "exists", "time")
	}
	r := make(rejections)
	if f.RefusedFlag {
		r[flagTarget] = rediserr.Key
	}
	if f.RefusedChannel {
		r[channelTarget] = rediserr.Key
	}
	for _, command := range optional {
		if slices.Contains(f.Unknown, command) {
			r[command] = rediserr.Unknown
		} else if slices.Contains(f.Refused, command) {
			r[command] = rediserr.Command
		}
	}
	return r
}

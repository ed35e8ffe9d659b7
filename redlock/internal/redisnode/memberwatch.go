package redisnode

import (
	"context"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// memberInterval is the time between two questions of a memberWatch.
const memberInterval = 10 * time.Second

// A memberWatch keeps asking a connection's master for its cluster's members. All the others
// can be replaced while that connection lasts, and the next lookup must recognize them.
//
// It asks on a second connection, so that its failures cannot affect a lease. That stays open,
// because a TLS handshake for each question would burden the server.
type memberWatch struct {
	directory *directory
	server    *redisNode // connects to the master's address without a lookup
	lockConn  *redisConn // the node's own connection
	queryConn *redisConn // the second connection, or nil
}

// watchMembers makes c keep d's members current once it carries locks.
func (c *redisConn) watchMembers(d *directory) {
	w := &memberWatch{directory: d, server: newNode(c.opts), lockConn: c}
	w.server.miniredis.enabled = c.socket.miniredis.enabled
	c.background.add(func(ctx context.Context) { w.run(ctx, memberInterval) })
}

// run asks until ctx is done or the server denies the question.
func (w *memberWatch) run(ctx context.Context, interval time.Duration) {
	defer w.disconnect()
	var err error
	for !rediserr.RejectsCommand(err) && clock.Sleep(ctx, clock.System{}, interval) == nil {
		wasOpen := w.queryConn != nil
		err = w.refresh(ctx)
		dropped := wasOpen && w.queryConn == nil && !rediserr.RejectsCommand(err)
		if dropped && ctx.Err() == nil { // a server or firewall may drop idle connections
			err = w.refresh(ctx)
		}
	}
}

// refresh asks once. It believes only the process that has the locks, while that serves their
// slot: otherwise the address, or the process itself, may belong to another cluster by now.
func (w *memberWatch) refresh(ctx context.Context) error {
	if w.queryConn == nil {
		conn, err := w.server.Connect(ctx, w.lockConn.limit)
		if err != nil {
			return err
		}
		w.queryConn = conn.(*redisConn)
	}
	c := w.queryConn
	defer context.AfterFunc(ctx, func() { c.socket.Close() })()
	c.ping(nil) // logs in with any rotated credentials; a failure closes c
	_, members, err := c.readSlotMap(ctx, c.addr, redisaddr.ResolveMember)
	if err != nil || c.peer.RunID != w.lockConn.peer.RunID {
		w.disconnect()
		return err
	}
	if err := c.conn.PTTL(ctx, w.lockConn.keys.slotKey()).Err(); err != nil || len(members) == 0 {
		return err
	}
	w.directory.remember(members)
	if parseInfo(c.conn.ClusterInfo(ctx).Val())["cluster_known_nodes"] == strconv.Itoa(len(members)) {
		w.directory.earlier.Store(earlierList{}) // the list omits no member that could return
	}
	return nil
}

func (w *memberWatch) disconnect() {
	if w.queryConn != nil {
		w.queryConn.Close()
		w.queryConn = nil
	}
}

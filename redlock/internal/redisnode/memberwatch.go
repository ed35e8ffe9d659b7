package redisnode

import (
	"context"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// memberInterval is the time between two queries of a memberWatch.
const memberInterval = 10 * time.Second

// A memberWatch keeps asking a connection's master for its cluster's members. All other members can
// be replaced while that connection lasts, and the next lookup must recognize the new ones.
//
// It uses a second connection, so that its failures cannot affect a lease. That stays open, because a
// TLS handshake for each query would burden the server.
type memberWatch struct {
	directory *directory // receives the member lists
	server    *redisNode // connects to the master's address without a lookup
	lockConn  *redisConn // the node's own connection, which carries lock operations
	queryConn *redisConn // the connection for CLUSTER SLOTS; nil while there is none
}

// watchMembers adds a watch to c that keeps d's list of cluster members current.
func (c *redisConn) watchMembers(d *directory) {
	w := &memberWatch{directory: d, server: newNode(c.opts), lockConn: c}
	w.server.miniredis.enabled = c.socket.miniredis.enabled
	c.background.add(func(ctx context.Context) { w.run(ctx, memberInterval) })
}

// run refreshes the member list every interval, until ctx is done or the server rejects the command.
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

// refresh updates the directory's members from CLUSTER SLOTS. It accepts the list only from
// lockConn's process, and only while that serves the locks' hash slot. Otherwise the address, or the
// process itself, may belong to another cluster by now.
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

// disconnect closes w.queryConn, if it is open.
func (w *memberWatch) disconnect() {
	if w.queryConn != nil {
		w.queryConn.Close()
		w.queryConn = nil
	}
}

package sim

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

var _ backend.FairConn = (*conn)(nil)

// maxUnread limits the notifications that a client has not read. Like Redis, a
// node disconnects a subscriber that falls further behind.
const maxUnread = 64

// pingInterval is the time between tests of a subscribed connection.
const pingInterval = 5 * time.Second

// A subscription is the state of a connection on which Subscribe was called.
type subscription struct {
	channel string      // the name that the client chose
	active  bool        // the node has accepted the subscription
	transit []string    // waiter IDs on their way to the client, in send order
	unread  chan string // waiter IDs for Receive
}

// Subscribe implements node.FairConn.
func (c *conn) Subscribe(_ context.Context, channel string) error {
	c.link.client.world.locked(func() {
		c.subscription = &subscription{channel: channel, unread: make(chan string, maxUnread)}
	})
	r := &request{conn: c, kind: asksSubscribe}
	if err := c.call(r); err != nil {
		return err
	}
	if r.err == nil {
		c.link.client.world.locked(c.schedulePing)
	}
	return r.err
}

// schedulePing tests the connection periodically until it ends, as Receive does on
// a real node. world.mu must be held.
func (c *conn) schedulePing() {
	w := c.link.client.world
	w.agenda.set(&event{at: w.now + pingInterval, rank: c.link.rank(rankLimit), whose: c.link.client, quiet: true, do: func() {
		if c.ended == nil {
			c.askLocked(&request{conn: c, kind: asksPing}, c.limit) // a failure ends the connection
			c.schedulePing()
		}
	}})
}

// Receive implements node.FairConn.
func (c *conn) Receive() (string, error) {
	select {
	case id := <-c.subscription.unread:
		return id, nil
	case <-c.over:
		w := c.link.client.world
		w.mu.Lock()
		defer w.mu.Unlock()
		return "", c.ended
	}
}

// alias returns the name that nodes use for c's channel. The real name is random,
// and would decide the order of waiters with equal tickets.
func (c *client) alias() string { return strconv.Itoa(c.id) }

// aliasWaiter returns a copy of w whose ID has c's alias.
func (c *client) aliasWaiter(w backend.Waiter) *backend.Waiter {
	w.ID, w.Name = c.alias()+w.ID[strings.LastIndexByte(w.ID, '.'):], c.name
	return &w
}

// serveSubscribe executes a call of Subscribe.
func (n *node) serveSubscribe(r *request) {
	w, c := n.world, r.conn
	if n.noPublish > 0 || n.refusal() == errNoPerm {
		r.err = fmt.Errorf("%w: NOPERM", errors.ErrUnsupported)
		w.count("subscription denied")
	}
	c.subscription.active = r.err == nil
	w.logf("%s subscribes %s's connection %d: %v", n.name, c.link.client.name, c.peer.ID, r.err)
}

// publisher returns the function with which n's queues notify waiters.
func (n *node) publisher() nodetest.Publisher {
	if n.noPublish > 0 {
		return nil
	}
	return n.publish
}

// publish sends id to the subscribers of channel, and reports whether the node
// knows of any. The message may still be delayed or lost.
func (n *node) publish(channel, id string) (received bool) {
	w := n.world
	for _, c := range n.sockets {
		if s := c.subscription; s != nil && s.active && c.link.client.alias() == channel {
			received = true
			s.transit = append(s.transit, s.channel+id[len(channel):])
			c.link.toClient(c, c.deliver)
		}
	}
	if !received {
		w.count("no subscriber")
	}
	w.logf("%s notifies %s: subscribed %t", n.name, id, received)
	return received
}

// deliver passes the oldest notification in transit to the client.
func (c *conn) deliver() {
	w, s := c.link.client.world, c.subscription
	id := s.transit[0]
	s.transit = s.transit[1:]
	if c.ended != nil {
		w.count("notification lost")
		return
	}
	select {
	case s.unread <- id:
		w.count("notification")
	default:
		c.hangUp()
	}
}

// dropSubscriber is like hangUp, but affects only subscribed connections.
func (c *conn) dropSubscriber() {
	if c.subscription != nil {
		c.hangUp()
	}
}

package redlock

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// channelPrefix starts the name of each Locker's notification channel.
const channelPrefix = "quorumlock:"

// The delays before subscribing again. Meanwhile, waiters poll.
const (
	resubscribePause = time.Second
	refusedPause     = 5 * time.Minute // keeps the node's ACL log readable
)

// A listener passes the nodes' notifications to a Locker's waiting calls. It opens
// one connection to each node when the first call has to wait. The methods that
// the Locker calls regardless of Config.Fair do nothing if it is nil.
type listener struct {
	core    *core
	channel string
	ctx     context.Context // done once the Locker is idle
	cancel  context.CancelFunc

	mu         sync.Mutex // guards the fields below and the places
	places     map[string]*place
	lastID     int64
	subscribed nodeSet
	restarts   [maxNodes]context.CancelFunc // each ends a node's subscription, or the pause after it
}

func newListener(ctx context.Context, c *core) *listener {
	s := &listener{core: c, channel: channelPrefix + rand.Text(), places: make(map[string]*place)}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// newPlace returns a place that proposes ticket. It must be called between beginCall
// and endCall, and be followed by removePlace.
func (s *listener) newPlace(ticket int64) *place {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastID++; s.lastID == 1 {
		for i := range s.core.lanes {
			s.core.group.Go(func() error { s.run(i); return nil })
		}
	}
	p := &place{listener: s, id: s.channel + "." + strconv.FormatInt(s.lastID, 10), changed: make(chan struct{}, 1), highest: ticket}
	s.places[p.id] = p
	return p
}

func (s *listener) removePlace(p *place) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.places, p.id)
}

// restart subscribes on node i again, because its lane has opened a connection. The node
// may have a new master, while the old one keeps the subscription open.
func (s *listener) restart(i int) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if restart := s.restarts[i]; restart != nil {
		restart()
	}
}

// close ends all subscriptions. It does not wait.
func (s *listener) close() {
	if s != nil {
		s.cancel()
	}
}

// run keeps a subscription on node i until close is called.
func (s *listener) run(i int) {
	for s.ctx.Err() == nil {
		ctx, cancel := context.WithCancel(s.ctx)
		s.mu.Lock()
		s.restarts[i] = cancel
		s.mu.Unlock()
		pause := resubscribePause
		if errors.Is(s.listen(ctx, i), errors.ErrUnsupported) {
			pause = refusedPause
		}
		clock.Sleep(ctx, s.core.clock, pause)
		cancel()
	}
}

// listen receives the notifications of node i until the connection fails or ctx is done.
func (s *listener) listen(ctx context.Context, i int) error {
	lane := s.core.lanes[i]
	if err := lane.Standing(s.core.clock.Now()); err != nil {
		return err
	}
	conn, err := lane.Node.Connect(ctx, lane.Limit)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	subscriber, ok := conn.(node.FairConn)
	if !ok {
		return errors.ErrUnsupported
	}
	if err := subscriber.Subscribe(ctx, s.channel); err != nil {
		return err
	}
	s.setSubscribed(i, true)
	defer s.setSubscribed(i, false)
	for {
		id, err := subscriber.Receive()
		if err != nil {
			return err
		}
		s.notify(i, id)
	}
}

func (s *listener) notify(i int, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.places[id]; p != nil {
		p.notified = p.notified.with(i)
		p.signal()
	}
}

// setSubscribed records the state of the subscription on node i, and informs the waiters
// whose latest attempt assumed the opposite.
func (s *listener) setSubscribed(i int, up bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subscribed = s.subscribed.with(i); !up {
		s.subscribed &^= nodeSet(0).with(i)
	}
	for _, p := range s.places {
		switch {
		case p.listening.has(i) == up:
			continue
		case up:
			// A node notifies a waiter only once, and may have done so before the
			// subscription began.
			p.notified = p.notified.with(i)
		default:
			// The waiter must tell the node, which would otherwise drop it as dead.
			p.unsubscribed = true
		}
		p.signal()
	}
}

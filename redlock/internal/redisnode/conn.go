package redisnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// redisConn is a connection to a Redis node. go-redis makes it and asks who is there;
// what the lock does goes past it, each flight as one pipeline. So flights cost little,
// and one can be sent before the one before it is answered.
type redisConn struct {
	socket      *handshakeConn
	peer        node.Peer
	limit       time.Duration
	handshake   handshakeResult
	credentials credentialUpdates

	calling sync.Mutex // held while go-redis is called: it bears no Close meanwhile
	client  *redis.Client
	conn    *redis.Conn

	writing sync.Mutex // held while a request is written, and guards what follows
	request []byte
	fenced  bool          // an acquire with a fence has been sent
	last    chan struct{} // closed when what was sent last has been read
	torn    error         // why a request was not written to its end

	mu      sync.Mutex // guards what follows
	dialect dialect
	ended   error
}

// Peer implements Conn.
func (c *redisConn) Peer() node.Peer { return c.peer }

// Gather implements Conn: whoever can run does so first. Flights grow deeper by
// that, and nobody waits for a timer.
func (c *redisConn) Gather() { runtime.Gosched() }

// Close implements Conn.
func (c *redisConn) Close() error {
	err := c.socket.Close() // ends the calls that are running
	c.credentials.close()
	c.calling.Lock()
	defer c.calling.Unlock()
	c.conn.Close()
	c.client.Close()
	return err
}

// Kill implements Conn.
func (c *redisConn) Kill(ctx context.Context, id int64) error {
	c.calling.Lock()
	defer c.calling.Unlock()
	err := c.conn.Process(ctx, redis.NewIntCmd(ctx, "client", "kill", "id", id))
	if rediserr.Is(err) {
		return fmt.Errorf("%w: CLIENT KILL: %w", errors.ErrUnsupported, err)
	}
	return err
}

// Send implements Conn.
func (c *redisConn) Send(_ context.Context, flight []*node.Op) error {
	if len(flight) == 0 {
		return c.ping()
	}
	c.mu.Lock()
	speaks := c.dialect
	c.mu.Unlock()
	again, err := c.exec(flight, &speaks)
	for tries := 0; err == nil && len(again) > 0 && tries < 3; tries++ {
		again, err = c.exec(again, &speaks)
	}
	if rediserr.Is(err) {
		return refused{err}
	}
	return err
}

// refused is why a connection has ended that the node can do nothing more on. It is not the
// error that replies have: those operations are not to be sent again.
type refused struct{ error }

func (e refused) As(target any) bool { return errors.As(e.error, target) }

// ping asks whether the node is there, and whether it is what it was: it may have
// copied another meanwhile, and then gone on as a master, without ending any
// connection.
func (c *redisConn) ping() error {
	question := []string{"info", "replication"}
	if c.peer.RunID == "" {
		question = []string{"ping"}
	}
	return c.roundTrip(func(b []byte) []byte {
		b = appendArrayHeader(b, len(question))
		for _, word := range question {
			b = appendBulkString(b, word)
		}
		return b
	}, func() error {
		v, err := c.socket.values.readReply()
		switch {
		case err != nil:
			return err
		case c.peer.RunID == "" && (v.kind != valueError || strings.HasPrefix(string(v.text), "MISCONF ")): // it is there
			return nil
		case v.kind == valueError:
			return rediserr.Error(v.text)
		}
		is := peerFromInfo(parseInfo(string(v.text)))
		if is.Replica != c.peer.Replica || is.ReplicationID != c.peer.ReplicationID {
			return errors.New("it has become another node's replica, or been one")
		}
		return nil
	})
}

// roundTrip sends a request that write appends, and has read read the answer when all that
// was asked before has been answered. An error of read ends the connection.
func (c *redisConn) roundTrip(write func([]byte) []byte, read func() error) error {
	mine := make(chan struct{})
	defer close(mine)
	c.writing.Lock()
	before := c.last
	c.last = mine
	sent := time.Now()
	err := cmp.Or(c.torn, c.closeReason())
	login, torn := c.credentials.take(), false
	if err == nil {
		c.request = c.request[:0]
		if login != nil {
			c.request = appendLogin(c.request, login)
		}
		c.request = write(c.request)
		c.socket.SetWriteDeadline(sent.Add(c.limit))
		// Nothing may follow a part of a request: the node would take it for the rest.
		_, c.torn = c.socket.Conn.Write(c.request)
		err = c.torn
		torn = err != nil
		if cap(c.request) > largestRequest {
			c.request = nil
		}
	}
	c.writing.Unlock()
	if before != nil {
		<-before
	}
	if torn {
		c.socket.readPendingError(err)
		err = c.socket.annotateError(err)
	}
	if err == nil {
		err = c.closeReason()
	}
	if err == nil {
		c.socket.SetReadDeadline(sent.Add(c.limit))
		if login != nil {
			err = c.socket.values.readAuthReply()
		}
		if err == nil {
			err = read()
		}
	}
	if err != nil {
		c.closeWithError(err)
	}
	return err
}

// closeReason is why the connection has ended, or nil.
func (c *redisConn) closeReason() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// largestRequest is how much room for requests is kept: a flight of keys that are not
// long fits in.
const largestRequest = 1 << 18

// closeWithError ends the connection.
func (c *redisConn) closeWithError(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended == nil {
		c.ended = fmt.Errorf("the connection has ended: %w", why)
		c.socket.Close()
	}
}

// exec sends a flight as one pipeline and fills in the replies. It returns the
// operations that the node refused because of their form, without carrying them
// out; sent again, they go in another.
func (c *redisConn) exec(flight []*node.Op, f *dialect) (again []*node.Op, err error) {
	for _, op := range flight { // what was said to it before is no answer now
		op.Reply = node.Reply{}
	}
	sent := *f
	var gone error // why the node can do nothing more on this connection
	read := 0
	err = c.roundTrip(func(b []byte) []byte { return c.appendFlight(b, flight, sent) }, func() error {
		for read < len(flight) {
			p := sent.firstCommand(flight[read:])
			refusal, err := c.read(p, sent)
			if err != nil {
				return err
			}
			read += len(p)
			switch {
			case refusal == nil:
			case isRedirect(refusal):
				gone = refusal
			case c.adaptDialect(f, refusal, p, sent):
				for _, op := range p {
					if op.Kind != node.OpAcquire || !containsRelease(flight, op) {
						again = append(again, op)
					}
				}
			}
		}
		return gone
	})
	for _, op := range flight[read:] {
		if op.Reply.Vote == quorum.Pending {
			op.Reply = node.Reply{Vote: quorum.Unknown, Err: err}
		}
	}
	return again, err
}

// adaptDialect changes the dialect if that is what the node refused, and reports
// whether it was. The connection remembers what the node will never take.
func (c *redisConn) adaptDialect(f *dialect, refusal error, p command, sent dialect) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := isSet(p[0])
	switch {
	case set && !sent.plain && redis.HasErrorPrefix(refusal, "syntax error"):
		f.plain, c.dialect.plain = true, true
	case !set && !sent.whole && redis.HasErrorPrefix(refusal, "NOSCRIPT"):
		f.whole = true
	case !set && !sent.perKey && redis.HasErrorPrefix(refusal, "CROSSSLOT"):
		f.perKey, c.dialect.perKey = true, true
	case len(p) > 1 && redis.HasErrorPrefix(refusal, "NOPERM"):
		f.perKey = true // it may be about one of the keys
	default:
		return false
	}
	return true
}

// containsRelease reports whether the flight has released what acquire was to set. That must
// not be sent again then: it would outlive its own release.
func containsRelease(flight []*node.Op, acquire *node.Op) bool {
	return slices.ContainsFunc(flight, func(op *node.Op) bool {
		return op.Kind == node.OpRelease && op.Key == acquire.Key && op.Token == acquire.Token
	})
}

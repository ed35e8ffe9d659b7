package redisnode

import (
	"cmp"
	"fmt"
	"time"
)

// largestRequest is the largest request buffer kept for reuse, in bytes. It
// fits a full flight with keys of typical length.
const largestRequest = 1 << 18

// useRawSocket makes c use a rawSocket if its connection supports one. It must be
// called before the first read.
func (c *redisConn) useRawSocket() {
	if c.raw = newRawSocket(c.socket.Conn, c.writing.Unlock); c.raw != nil {
		c.socket.values.Reset(c.raw)
	}
}

// roundTrip sends the request that write appends, waits until the replies to
// all earlier requests have been read, and calls read. Any error closes the
// connection.
func (c *redisConn) roundTrip(write func([]byte) []byte, read func() error) error {
	mine := make(chan struct{})
	defer close(mine)
	c.writing.Lock()
	before := c.last
	c.last = mine
	deadline := time.Now().Add(c.limit)
	err := cmp.Or(c.torn, c.closeReason())
	login, torn := c.credentials.take(), false
	alone := isClosed(before)
	if err != nil {
		c.writing.Unlock()
	} else {
		request := c.request[:0]
		if login != nil {
			request = appendLogin(request, login)
		}
		request = write(request)
		if c.request = request; cap(request) > largestRequest {
			c.request = nil
		}
		err = c.writeAndUnlock(request, deadline, alone)
		torn = err != nil
	}
	if !alone {
		<-before
	}
	c.socket.SetReadDeadline(deadline)
	if torn {
		c.socket.readPendingError(err)
		err = c.socket.annotateError(err)
	}
	if err == nil {
		err = c.closeReason()
	}
	if err == nil && login != nil {
		err = c.socket.values.readAuthReply()
	}
	if err == nil {
		err = read()
	}
	if err != nil {
		c.closeWithError(err)
	}
	return err
}

// writeAndUnlock writes request and unlocks c.writing, which must be held. alone
// means that the replies to all earlier requests have been read. In that case it
// may go on to wait for the reply, and overwrite the read deadline.
func (c *redisConn) writeAndUnlock(request []byte, deadline time.Time, alone bool) (err error) {
	if alone && c.raw != nil && len(request) > 0 {
		if request, err = c.raw.writeAndWait(request); len(request) == 0 {
			return nil // c.raw has unlocked c.writing
		}
	}
	defer c.writing.Unlock()
	if err == nil {
		c.socket.SetWriteDeadline(deadline)
		_, err = c.socket.Conn.Write(request)
	}
	// Send nothing after a partial write: the node would parse it as the
	// rest of this request.
	c.torn = err
	return err
}

// isClosed reports whether done is closed or nil.
func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return done == nil
	}
}

// closeReason returns the error that closed the connection, or nil.
func (c *redisConn) closeReason() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// closeWithError closes the socket and records why. Only the first call has an
// effect.
func (c *redisConn) closeWithError(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended == nil {
		c.ended = fmt.Errorf("connection closed: %w", why)
		c.socket.Close()
	}
}

package redisnode

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quorumlock/quorumlock/internal/reason"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// handshakeConn is a socket whose answers are read by go-redis first, and by flights
// later: it gives go-redis no more than a line at a time, so that nothing that
// comes after what go-redis reads is left in go-redis' hands. And it measures: the first
// questions are short ones.
type handshakeConn struct {
	net.Conn
	values    respReader
	asked     time.Time
	roundTrip time.Duration // the shortest of those that go-redis waited for

	errorLine []byte // the last line that go-redis has read, if it is an error
	replied   bool   // the server has sent a complete line
	within    bool   // a line has been read in part
	alert     error  // by which a node has ended TLS
}

func newHandshakeConn(socket net.Conn) *handshakeConn {
	h := &handshakeConn{Conn: socket}
	h.values.Reset(socket)
	return h
}

// Write implements io.Writer.
func (h *handshakeConn) Write(b []byte) (int, error) {
	h.asked = time.Now()
	n, err := h.Conn.Write(b)
	if err != nil {
		h.readPendingError(err)
	}
	return n, err
}

// Read implements io.Reader.
func (h *handshakeConn) Read(b []byte) (int, error) {
	if _, err := h.values.Peek(1); err != nil {
		return 0, err
	}
	if took := time.Since(h.asked); !h.asked.IsZero() && (h.roundTrip == 0 || took < h.roundTrip) {
		h.roundTrip = took
	}
	h.asked = time.Time{}
	there, _ := h.values.Peek(min(len(b), h.values.Buffered()))
	if i := bytes.IndexByte(there, '\n'); i >= 0 {
		there = there[:i+1]
	}
	h.recordLine(there)
	n := copy(b, there)
	h.values.Discard(n)
	return n, nil
}

// recordLine remembers an error until something else is said.
func (h *handshakeConn) recordLine(line []byte) {
	if !h.within {
		h.errorLine = h.errorLine[:0]
	}
	if (!h.within && line[0] == '-' || len(h.errorLine) > 0) && len(h.errorLine) < longestLine {
		h.errorLine = append(h.errorLine, line...)
	}
	h.within = line[len(line)-1] != '\n'
	h.replied = h.replied || !h.within
}

// parting is how long a node's last words are waited for, once its end of the connection
// has closed: what it has said is there.
const errorGracePeriod = 100 * time.Millisecond

// readPendingError hears what the node has said that nobody has read, after a request could not be
// written because of err.
func (h *handshakeConn) readPendingError(err error) {
	if closedLocally(err) {
		return
	}
	h.SetReadDeadline(time.Now().Add(errorGracePeriod))
	for {
		v, err := h.values.readReply()
		if err != nil {
			var alert *net.OpError
			if errors.As(err, &alert) && alert.Op == "remote error" { // so says package tls
				h.alert = err
			}
			return
		}
		h.replied = true
		if h.errorLine = h.errorLine[:0]; v.kind == valueError {
			h.errorLine = append(append(h.errorLine, '-'), v.text...)
		}
	}
}

// annotateError is err, behind what the node said before it hung up, if that was an error: a
// server that takes no connection says why, and closes it at once.
func (h *handshakeConn) annotateError(err error) error {
	said, complained := bytes.CutPrefix(bytes.TrimSpace(h.errorLine), []byte("-"))
	if err != nil && h.alert != nil {
		return fmt.Errorf("%w, and it hung up: %w", h.alert, err)
	}
	if err == nil || rediserr.Is(err) || closedLocally(err) || !complained {
		return err
	}
	return fmt.Errorf("%w, and it hung up: %w", rediserr.Error(reason.Of(string(said))), err)
}

// closedLocally reports whether it was this side that gave the connection up.
func closedLocally(err error) bool {
	var slow net.Error
	return errors.Is(err, net.ErrClosed) || errors.As(err, &slow) && slow.Timeout()
}

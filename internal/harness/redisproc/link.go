package redisproc

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"time"
)

// A link is one proxied connection. Each direction has one goroutine that reads
// chunks and one that delivers them, so many chunks can be in flight. The
// goroutines exit when the sockets are closed and ctx is canceled. Proxy.Close
// waits for them.
type link struct {
	proxy    *Proxy
	client   net.Conn
	number   int // see Request.Conn
	ctx      context.Context
	end      context.CancelFunc
	requests chan chunk
	replies  chan chunk
	replied  chan struct{} // signals that the server has replied; wakes intercept
	pending  atomic.Int64  // see Proxy.Pending

	// proxy.mu guards the fields below.
	server net.Conn      // nil before the first request
	asked  []replyAction // one entry per forwarded request that awaits a reply
	doomed bool          // Proxy.Lose or a Verdict is ending the link; drop later requests unless Lose applies to them
	gap    bool          // part of the stream was dropped
	silent bool          // set by Forget: drop all traffic
}

// A chunk holds the RESP values of one read, or marks the end of the stream.
type chunk struct {
	due   time.Time
	parts [][]byte
	end   bool // end of stream
}

// A replyAction specifies how the proxy handles the reply to a request.
type replyAction int

const (
	answered replyAction = iota
	lost
	muted
)

// maxChunks limits the number of chunks queued in each direction.
const maxChunks = 256

func newLink(p *Proxy, client net.Conn, number int) *link {
	l := &link{
		proxy: p, client: client, number: number,
		requests: make(chan chunk, maxChunks), replies: make(chan chunk, maxChunks), replied: make(chan struct{}, 1),
	}
	l.ctx, l.end = context.WithCancel(context.Background())
	return l
}

// start starts the goroutines that forward requests. The goroutines for replies
// start once the server is dialed.
func (l *link) start() {
	l.proxy.work.Go(func() { l.read(l.client, Requests) })
	l.proxy.work.Go(func() { l.deliver(Requests) })
}

// reset closes both connections with a TCP RST. l.proxy.mu must be held.
func (l *link) reset() {
	l.client.(*net.TCPConn).SetLinger(0)
	if l.server != nil {
		l.server.(*net.TCPConn).SetLinger(0)
	}
	l.hangUp()
}

// hangUp closes both connections. l.proxy.mu must be held.
func (l *link) hangUp() {
	delete(l.proxy.links, l)
	l.end()
	l.client.Close()
	if l.server != nil {
		l.server.Close()
	}
}

// queue returns the delivery queue for the given direction.
func (l *link) queue(way Way) chan chunk {
	if way == Requests {
		return l.requests
	}
	return l.replies
}

// read splits the stream into chunks and queues each with its delivery time.
func (l *link) read(from net.Conn, way Way) {
	var rest []byte
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		// Copy, because queued chunks still refer to earlier data.
		parts, left := frames(append(append([]byte(nil), rest...), buf[:n]...))
		if way == Requests {
			l.record(parts)
		}
		rest = left
		if err != nil && len(rest) > 0 {
			parts, rest = append(parts, rest), nil // forward the truncated value as is
		}
		if len(parts) > 0 {
			if way == Requests {
				l.pending.Add(int64(len(parts)))
			}
			c := chunk{due: l.due(way, len(parts)), parts: parts}
			if way == Replies {
				c = l.filterReplies(c)
			}
			if !l.put(way, c) || c.end {
				return
			}
		}
		if err != nil {
			l.put(way, chunk{due: l.due(way, 0), end: true})
			return
		}
	}
}

// due returns the earliest delivery time for RESP values that are read now. If
// a fault delays them, it adds their number to the proxy's Tally.
func (l *link) due(way Way, values int) time.Time {
	p := l.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	delay, count := p.late, &p.tally.Late
	if way == Replies {
		delay, count = p.lag, &p.tally.Lagged
	}
	if delay > 0 {
		*count += values
	}
	return time.Now().Add(delay + p.trip/2)
}

func (l *link) put(way Way, c chunk) bool {
	select {
	case l.queue(way) <- c:
		return true
	case <-l.ctx.Done():
		return false
	}
}

// filterReplies removes lost and muted replies from c.
func (l *link) filterReplies(c chunk) chunk {
	p := l.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	var parts [][]byte
	for _, reply := range c.parts {
		of := answered
		if reply[0] != '>' && len(l.asked) > 0 { // a RESP3 push is not a reply to a request
			of, l.asked = l.asked[0], l.asked[1:]
		}
		switch of {
		case answered:
			parts = append(parts, reply)
		case muted:
			p.tally.Muted++
		case lost:
			p.tally.Lost++
			c.end = c.end || len(l.asked) == 0
		}
	}
	select {
	case l.replied <- struct{}{}:
	default:
	}
	c.parts = parts
	return c
}

// deliver forwards the chunks queued in one direction as they become due.
func (l *link) deliver(way Way) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var c chunk
		select {
		case c = <-l.queue(way):
		case <-l.ctx.Done():
			return
		}
		timer.Reset(time.Until(c.due))
		select {
		case <-timer.C:
		case <-l.ctx.Done():
			return
		}
		if !l.forward(c, way) {
			return
		}
	}
}

// forward forwards or drops all of c. It returns false if the link closed while
// c was held.
func (l *link) forward(c chunk, way Way) bool {
	for {
		through, open := l.passes(c, way)
		handled := len(c.parts)
		switch {
		case !open:
			return false
		case through && way == Replies:
			l.toClient(c)
		case through:
			handled = l.toServer(c)
		}
		if way == Requests {
			l.pending.Add(-int64(handled))
		}
		c.parts = c.parts[handled:]
		if len(c.parts) == 0 {
			return true
		}
	}
}

// passes blocks while Proxy.Hold applies to the given direction. The result
// through is true if c should be forwarded and false if it should be dropped.
// The result open is false if the link closed during the wait.
func (l *link) passes(c chunk, way Way) (through, open bool) {
	p := l.proxy
	for first := true; ; first = false {
		p.mu.Lock()
		hole, hold, changed := l.silent || p.holes&way != 0, p.holds&way != 0, p.changed
		if hole {
			l.gap = true
			for _, part := range c.parts {
				p.tally.Swallowed += len(part)
			}
		} else if hold && first {
			p.tally.Held++
		}
		p.mu.Unlock()
		if hole || !hold {
			return !hole, true
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
			return false, false
		}
	}
}

// toClient delivers a chunk of replies.
func (l *link) toClient(c chunk) {
	l.client.Write(bytes.Join(c.parts, nil)) // ignore errors: the client may have disconnected
	if c.end {
		l.proxy.mu.Lock()
		defer l.proxy.mu.Unlock()
		l.hangUp()
	}
}

// toServer forwards a chunk of requests and records how to handle each reply.
// It returns how many it forwarded or dropped: all, or one if it was intercepted.
func (l *link) toServer(c chunk) int {
	if !l.dialServer(c.end) {
		return len(c.parts)
	}
	parts, verdict := l.intercept(c.parts)
	var requests []byte
	p := l.proxy
	p.mu.Lock()
	for _, request := range parts {
		of := answered
		switch {
		case verdict == DropRequest:
			l.doomed = true
			continue
		case verdict == DropReply || p.lose.take(request):
			of, l.doomed = lost, true
		case l.doomed:
			continue
		case p.mute.take(request):
			of = muted
		}
		l.asked = append(l.asked, of)
		requests = append(requests, request...)
	}
	server := l.server
	p.mu.Unlock()
	// Use a single write so that the server processes the requests as one
	// batch.
	server.Write(requests) // ignore errors: the server may have disconnected
	// The server closes its side in turn, which reaches the client after the
	// replies that are still queued.
	if c.end || verdict == DropRequest {
		server.(*net.TCPConn).CloseWrite()
	}
	return len(parts)
}

// dialServer dials the server if necessary and reports whether it is connected. It
// closes the link if the dial fails, or if the client disconnected (gone)
// before sending any request.
func (l *link) dialServer(gone bool) bool {
	p := l.proxy
	p.mu.Lock()
	there := l.server != nil
	if !there && gone {
		l.hangUp()
	}
	p.mu.Unlock()
	if there || gone {
		return there
	}
	var d net.Dialer
	server, err := d.DialContext(l.ctx, "tcp", p.server)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		l.reset()
		return false
	}
	l.server = server
	if l.ctx.Err() != nil {
		l.reset()
		return false
	}
	p.work.Go(func() { l.read(server, Replies) })
	p.work.Go(func() { l.deliver(Replies) })
	return true
}

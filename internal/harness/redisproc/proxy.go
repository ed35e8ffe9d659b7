package redisproc

import (
	"net"
	"slices"
	"sync"
	"time"
)

// A Proxy is a TCP proxy that injects network faults between clients and a
// Redis server. Use one Proxy per client and server to fault each pair
// independently. A Proxy can also record requests and pass them to a hook; see
// [Proxy.Record] and [Proxy.Intercept].
//
// The proxy parses RESP and does not support TLS. Each command in a pipeline
// counts as one request and must have exactly one reply, which rules out
// subscriptions and CLIENT REPLY. Values that are read together are forwarded
// together, as one chunk. Each direction preserves order, and blocks the sender
// once 256 chunks are queued.
//
// Different faults can be combined. Each lasts until it is healed or replaced
// by a fault of the same kind. A Proxy is safe for concurrent use.
type Proxy struct {
	listener net.Listener
	server   string
	work     sync.WaitGroup // all goroutines; Close waits for them

	mu         sync.Mutex // guards the fields below
	closed     bool
	cut        bool
	holes      Way
	holds      Way
	late, lag  time.Duration
	trip       time.Duration // base round-trip latency, added to late and lag
	lose, mute requestQuota
	links      map[*link]bool
	changed    chan struct{} // closed and replaced to wake deliveries blocked by Hold
	tally      Tally
	accepted   int // number of connections so far
	recording  bool
	recorded   []Request
	hook       func(Request) Verdict
}

// A Way is a set of traffic directions through a [Proxy].
type Way int

const (
	Requests Way                  = 1 << iota // from the client to the server
	Replies                                   // from the server to the client
	Both     = Requests | Replies             // both directions
)

// A Tally counts the effects of a proxy's faults. Tests use it to verify that a
// fault occurred.
type Tally struct {
	Cut       int // connections reset by Cut or Reset, or by Heal after dropped traffic
	Forgotten int // connections silenced by Forget
	Refused   int // new connections that were reset immediately
	Swallowed int // bytes dropped by Hole or Forget
	Held      int // chunks that Hold blocked at the head of their queue
	Late      int // requests delayed by Late
	Lagged    int // replies delayed by Lag
	Lost      int // executed requests whose replies Lose or DropReply dropped
	Muted     int // executed requests whose replies Mute dropped
}

// NewProxy starts a proxy for the server at the given TCP address. It dials the
// server only after a client sends a request. The caller must close the proxy.
func NewProxy(server string) (*Proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Proxy{listener: l, server: server, links: map[*link]bool{}, changed: make(chan struct{})}
	p.work.Go(p.accept)
	return p, nil
}

// Addr returns the address that clients should dial.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Cut resets both ends of all connections, and resets new connections until
// [Proxy.Heal] is called. Data in flight is lost.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut = true
	for l := range p.links {
		p.reset(l)
	}
}

// Reset resets both ends of all existing connections. Unlike [Proxy.Cut], it
// does not affect new connections.
func (p *Proxy) Reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		p.reset(l)
	}
}

// Forget silently and permanently drops all traffic on existing connections,
// like a firewall that has lost its connection table. New connections work.
func (p *Proxy) Forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if !l.silent {
			l.silent = true
			p.tally.Forgotten++
		}
	}
	p.wakeHeld()
}

// Away adds trip to the round-trip time, half in each direction. It models
// distance rather than a fault: Heal does not undo it, and Tally does not count
// it.
func (p *Proxy) Away(trip time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trip = trip
}

// Hole silently drops all traffic in the given direction, including connection
// closes, but still accepts new connections. With [Requests], replies to
// earlier requests still arrive. With [Replies], requests still execute. Each
// call replaces the previous direction.
func (p *Proxy) Hole(way Way) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holes = way
	p.wakeHeld()
}

// Hold silently queues all traffic in the given direction, including connection
// closes, but still accepts new connections. [Proxy.Heal] delivers the queued
// traffic, as TCP retransmission would after an outage. Each call replaces the
// previous direction.
func (p *Proxy) Hold(way Way) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holds = way
	p.wakeHeld()
}

// Late delays requests and client disconnects by d. A delayed request reaches
// the server even if its client has disconnected. Requests already in flight
// keep their delivery times.
func (p *Proxy) Late(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.late = d
}

// Lag delays replies by d without delaying requests. Replies already in flight
// keep their delivery times.
func (p *Proxy) Lag(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lag = d
}

// Lose forwards the next n requests, then closes their connections without
// replying. Later requests on those connections are dropped, unless they are
// also among the n. If commands are given (in lowercase), only requests for
// those commands count. Each call replaces the previous one.
func (p *Proxy) Lose(n int, commands ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lose = requestQuota{n, commands}
}

// Mute forwards the next n requests but drops their replies. The connections
// stay open, so a client may mistake a later reply for the missing one. The
// commands filter works as in [Proxy.Lose].
func (p *Proxy) Mute(n int, commands ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mute = requestQuota{n, commands}
}

// Heal ends all faults except [Proxy.Forget]. Held traffic is released, and
// delayed traffic keeps its delivery time. Connections that lost traffic to
// Hole or Forget are reset, because their streams have gaps.
func (p *Proxy) Heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut, p.holes, p.holds, p.late, p.lag = false, 0, 0, 0, 0
	p.lose, p.mute = requestQuota{}, requestQuota{}
	for l := range p.links {
		if l.gap {
			p.reset(l)
		}
	}
	p.wakeHeld()
}

// Tally returns the counts of fault effects so far.
func (p *Proxy) Tally() Tally {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tally
}

// Pending returns the number of requests that the proxy has read and has not yet
// forwarded or dropped, including those of clients that have disconnected.
func (p *Proxy) Pending() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for l := range p.links {
		n += int(l.pending.Load())
	}
	return n
}

// Close resets all connections, stops listening and waits for the proxy's
// goroutines to exit. It may be called more than once.
func (p *Proxy) Close() {
	p.mu.Lock()
	p.closed = true
	for l := range p.links {
		l.reset()
	}
	p.mu.Unlock()
	p.listener.Close()
	p.work.Wait()
}

// accept accepts connections until the listener is closed.
func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.addClient(client)
	}
}

func (p *Proxy) addClient(client net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accepted++
	l := newLink(p, client, p.accepted)
	if p.cut || p.closed {
		p.tally.Refused++
		l.reset()
		return
	}
	p.links[l] = true
	l.start()
}

// reset resets l and counts it in Tally.Cut. p.mu must be held.
func (p *Proxy) reset(l *link) {
	p.tally.Cut++
	delete(p.links, l)
	l.reset()
}

// wakeHeld wakes deliveries blocked by Hold so that they recheck the faults. p.mu
// must be held.
func (p *Proxy) wakeHeld() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// A requestQuota selects a limited number of requests for a fault.
type requestQuota struct {
	left     int
	commands []string // if empty, all commands match
}

// take reports whether the fault applies to request and, if so, decrements
// r.left.
func (r *requestQuota) take(request []byte) bool {
	if r.left <= 0 || len(r.commands) > 0 && !slices.Contains(r.commands, command(request)) {
		return false
	}
	r.left--
	return true
}

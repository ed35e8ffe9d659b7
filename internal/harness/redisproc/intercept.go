package redisproc

import (
	"slices"
	"strings"
)

// A Request is a command that a [Proxy] has read from a client.
type Request struct {
	Conn  int      // number of the connection, from 1 in the order of acceptance
	Words []string // the command's name and arguments, as sent; must not be modified
}

// Name returns the command's name in lowercase.
func (r Request) Name() string {
	if len(r.Words) == 0 {
		return ""
	}
	return strings.ToLower(r.Words[0])
}

// Mentions reports whether word is one of r.Words.
func (r Request) Mentions(word string) bool { return slices.Contains(r.Words, word) }

// A Verdict tells a [Proxy] what to do with an intercepted request. After
// DropRequest or DropReply, the client still receives the replies to earlier
// requests. Later requests on the connection are dropped, as with [Proxy.Lose],
// and are not intercepted.
type Verdict int

const (
	Forward     Verdict = iota // forward the request, subject to the proxy's faults
	DropRequest                // close the connection instead of forwarding the request
	DropReply                  // forward the request, and close the connection instead of replying
)

// Record discards the requests recorded so far and starts recording. A request
// is recorded as soon as it is read, even if it is then delayed or dropped.
func (p *Proxy) Record() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recording, p.recorded = true, nil
}

// Recorded returns the requests read since the last call of [Proxy.Record], in
// order.
func (p *Proxy) Recorded() []Request {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.recorded)
}

// Intercept makes the proxy forward each connection's requests one at a time, so
// that a test can act between any two commands of a pipeline. The proxy calls
// hook just before it forwards a request, once the server has replied to all
// earlier requests on the connection. Each call replaces the previous hook, and
// nil removes it; [Proxy.Heal] does not.
//
// While hook blocks, the proxy keeps reading requests and delivering replies.
// Calls for different connections may overlap. The hook may call any method of
// the proxy except [Proxy.Close], which waits for it to return.
func (p *Proxy) Intercept(hook func(Request) Verdict) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hook = hook
}

// record records complete requests, if the proxy is recording.
func (l *link) record(requests [][]byte) {
	p := l.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.recording {
		return
	}
	for _, request := range requests {
		p.recorded = append(p.recorded, Request{l.number, words(request)})
	}
}

// intercept returns the requests to handle next and their verdict. If the hook
// applies, that is only the first request. Otherwise, it is all of them.
func (l *link) intercept(requests [][]byte) ([][]byte, Verdict) {
	if len(requests) == 0 || frame(requests[0]) == 0 { // the stream has ended
		return requests, Forward
	}
	p := l.proxy
	for {
		p.mu.Lock()
		hook, doomed, waiting := p.hook, l.doomed, len(l.asked) > 0
		p.mu.Unlock()
		switch {
		case hook == nil || doomed:
			return requests, Forward
		case l.ctx.Err() != nil:
			return requests, DropRequest
		case !waiting:
			return requests[:1], hook(Request{l.number, words(requests[0])})
		}
		select {
		case <-l.replied:
		case <-l.ctx.Done():
		}
	}
}

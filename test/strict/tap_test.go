package strict

import (
	"bufio"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A tap is a proxy that records commands and passes them to the server one at a
// time, so that a test can act between any two commands of a pipeline.
type tap struct {
	addr    string
	refuses atomic.Bool // new connections are closed at once

	mu       sync.Mutex // guards the fields below
	received []request
	hook     func(request) verdict
}

// A request is a command that a tap has received.
type request struct {
	conn  int // number of the connection
	words []string
}

func (r request) name() string { return strings.ToLower(r.words[0]) }

func (r request) mentions(key string) bool { return slices.Contains(r.words, key) }

// A verdict tells a tap what to do with a request.
type verdict int

const (
	forward     verdict = iota
	dropRequest         // close the connection instead of running the command
	dropReply           // run the command, and close the connection instead of replying
)

func newTap(t *testing.T, server string) *tap {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	p := &tap{addr: listener.Addr().String()}
	var running sync.WaitGroup
	running.Go(func() {
		for n := 0; ; n++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			defer client.Close()
			running.Go(func() { p.serve(n, client, server) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return p
}

// intercept makes the tap call hook just before each command is due to run. While
// hook blocks, the tap keeps receiving. Hooks of different connections may overlap.
func (p *tap) intercept(hook func(request) verdict) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hook = hook
}

// requests returns the commands received since the last call of clear.
func (p *tap) requests() []request {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.received)
}

func (p *tap) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.received = nil
}

// waitFor waits until the tap has received a command with the given argument.
func (p *tap) waitFor(t *testing.T, key string) {
	t.Helper()
	eventually(t, "a command on "+key, func() bool {
		return slices.ContainsFunc(p.requests(), func(r request) bool { return r.mentions(key) })
	})
}

func (p *tap) serve(n int, client net.Conn, addr string) {
	defer client.Close()
	if p.refuses.Load() {
		return
	}
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer server.Close()

	type pending struct {
		request
		raw []byte
	}
	queue := make(chan pending, 1024)
	go func() {
		defer close(queue)
		for r := bufio.NewReader(client); ; {
			raw, words, err := readValue(r)
			if err != nil {
				return
			}
			p.mu.Lock()
			p.received = append(p.received, request{n, words})
			p.mu.Unlock()
			queue <- pending{request{n, words}, raw}
		}
	}()
	defer func() {
		client.Close()
		for range queue {
		}
	}()

	replies := bufio.NewReader(server)
	for next := range queue {
		p.mu.Lock()
		hook := p.hook
		p.mu.Unlock()
		v := forward
		if hook != nil {
			v = hook(next.request)
		}
		if v == dropRequest {
			return
		}
		server.Write(next.raw)
		reply, _, err := readValue(replies)
		if err != nil || v == dropReply {
			return
		}
		client.Write(reply)
	}
}

// readValue reads one RESP value. It returns its bytes and the bulk strings in it.
func readValue(r *bufio.Reader) (raw []byte, words []string, err error) {
	for left := 1; left > 0; left-- {
		line, err := r.ReadString('\n')
		if err != nil {
			return nil, nil, err
		}
		raw = append(raw, line...)
		switch n, _ := strconv.Atoi(strings.TrimSpace(line[1:])); {
		case n < 0:
		case line[0] == '*', line[0] == '~':
			left += n
		case line[0] == '%':
			left += 2 * n
		case line[0] == '$', line[0] == '=':
			body := make([]byte, n+2)
			if _, err := io.ReadFull(r, body); err != nil {
				return nil, nil, err
			}
			raw, words = append(raw, body...), append(words, string(body[:n]))
		}
	}
	return raw, words, nil
}

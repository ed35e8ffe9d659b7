package redisproc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// behindProxy starts a server and a proxy. The client far connects through the
// proxy, and near connects directly.
func behindProxy(t *testing.T) (p *Proxy, far, near *client) {
	t.Helper()
	s := start(t, Options{})
	p, err := NewProxy(s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	far, near = dial(t, "tcp", p.Addr()), dial(t, "tcp", s.Addr())
	if got := far.ask("PING"); got != "+PONG" {
		t.Fatalf("PING: %q", got)
	}
	if tally := p.Tally(); tally != (Tally{}) {
		t.Fatalf("nonzero tally before any fault: %+v", tally)
	}
	return p, far, near
}

// waitTally waits until the proxy's tally equals want.
func waitTally(t *testing.T, p *Proxy, want Tally) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); p.Tally() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("got  %+v\nwant %+v", p.Tally(), want)
		}
	}
}

// waitValue waits until key has the value want.
func waitValue(t *testing.T, c *client, key, want string) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); ; time.Sleep(time.Millisecond) {
		c.send("GET", key)
		if got := c.bulk(); got == want {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("%s is %q, want %q", key, got, want)
		}
	}
}

// checkValue checks that key has the value want.
func checkValue(t *testing.T, c *client, key, want string) {
	t.Helper()
	c.send("GET", key)
	if got := c.bulk(); got != want {
		t.Errorf("%s is %q, want %q", key, got, want)
	}
}

// silent checks that no data arrives. A short wait is enough, because tests
// also check the proxy's tally.
func (c *client) silent() {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(30 * time.Millisecond))
	b, err := c.in.ReadByte()
	var late net.Error
	if !errors.As(err, &late) || !late.Timeout() {
		c.t.Errorf("read %q, %v", b, err)
	}
	c.conn.SetReadDeadline(time.Now().Add(testTimeout))
}

// ended waits for the connection to close and returns the read error.
func (c *client) ended() error {
	c.t.Helper()
	line, err := c.in.ReadString('\n')
	if err == nil {
		c.t.Errorf("read %q", line)
	}
	return err
}

func TestCutResetsConnectionsAndRefusesNewOnes(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Cut()
	if err := far.ended(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read: got %v, want ECONNRESET", err)
	}
	if tally := p.Tally(); tally != (Tally{Cut: 1}) {
		t.Errorf("%+v", tally)
	}
	if conn, err := net.Dial("tcp", p.Addr()); err == nil {
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(testTimeout))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read on a new connection: got %v, want ECONNRESET", err)
		}
	}
	waitTally(t, p, Tally{Cut: 1, Refused: 1})
	p.Heal()
	if got := dial(t, "tcp", p.Addr()).ask("PING"); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
	if got := near.ask("PING"); got != "+PONG" {
		t.Errorf("direct PING: %q", got)
	}
}

func TestHoleDropsRequests(t *testing.T) {
	for _, way := range []Way{Requests, Both} {
		p, far, near := behindProxy(t)
		near.ask("SET", "k", "5")
		p.Hole(way)
		far.send("INCR", "k")
		sent := len("*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n")
		waitTally(t, p, Tally{Swallowed: sent})
		young := dial(t, "tcp", p.Addr())
		young.send("INCR", "k")
		waitTally(t, p, Tally{Swallowed: 2 * sent})
		far.silent()
		young.silent()
		checkValue(t, near, "k", "5")
		p.Heal()
		for _, c := range []*client{far, young} {
			if err := c.ended(); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("read: got %v, want ECONNRESET", err)
			}
		}
		waitTally(t, p, Tally{Swallowed: 2 * sent, Cut: 2})
		if got := dial(t, "tcp", p.Addr()).ask("INCR", "k"); got != ":6" {
			t.Errorf("INCR: %q", got)
		}
	}
}

func TestHoleDropsRepliesButForwardsRequests(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Hole(Replies)
	far.send("SET", "k", "v")
	waitTally(t, p, Tally{Swallowed: len("+OK\r\n")})
	checkValue(t, near, "k", "v")
	far.silent()
	p.Heal()
	if err := far.ended(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read: got %v, want ECONNRESET", err)
	}
}

func TestRequestHoleForwardsReplies(t *testing.T) {
	p, far, _ := behindProxy(t)
	p.Lag(200 * time.Millisecond)
	far.send("PING")
	waitTally(t, p, Tally{Lagged: 1})
	p.Hole(Requests)
	if got := far.line(); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
	far.send("PING")
	waitTally(t, p, Tally{Lagged: 1, Swallowed: len("*1\r\n$4\r\nPING\r\n")})
}

func TestHoleHidesDisconnect(t *testing.T) {
	s := start(t, Options{})
	p, err := NewProxy(s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	far, other := dial(t, "tcp", p.Addr()), dial(t, "tcp", p.Addr())
	for _, c := range []*client{far, other} {
		c.ask("PING")
	}
	p.Hole(Replies)
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	far.silent()
	p.Heal()
	for _, c := range []*client{far, other} {
		c.ended()
	}
}

func TestHeldRequestsArriveWhenHealed(t *testing.T) {
	p, far, near := behindProxy(t)
	near.ask("SET", "k", "5")
	p.Hold(Requests)
	far.send("INCR", "k")
	waitTally(t, p, Tally{Held: 1})
	far.silent()
	checkValue(t, near, "k", "5")
	far.conn.Close() // closing does not cancel the held request
	p.Heal()
	waitValue(t, near, "k", "6")
	waitTally(t, p, Tally{Held: 1})
}

func TestHeldRepliesArriveWhenHealed(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Hold(Replies)
	far.send("INCR", "k")
	waitTally(t, p, Tally{Held: 1})
	checkValue(t, near, "k", "1")
	far.silent()
	p.Heal()
	if got := far.line(); got != ":1" {
		t.Errorf("INCR: %q", got)
	}
	waitTally(t, p, Tally{Held: 1})
}

func TestLagDelaysRepliesWithoutBlockingRequests(t *testing.T) {
	p, far, near := behindProxy(t)
	const lag, count = 300 * time.Millisecond, 50
	near.ask("SET", "k", "0")
	began := time.Now()
	p.Lag(lag)
	for i := range count {
		far.send("INCR", "k")
		waitValue(t, near, "k", fmt.Sprint(i+1)) // requests do not wait for earlier replies
	}
	waitTally(t, p, Tally{Lagged: count})
	for i := range count {
		if got := far.line(); got != fmt.Sprintf(":%d", i+1) {
			t.Fatalf("INCR: %q", got)
		}
		if i == 0 && time.Since(began) < lag {
			t.Errorf("first reply arrived too early, after %v", time.Since(began))
		}
	}
	p.Heal()
	far.ask("PING")
	waitTally(t, p, Tally{Lagged: count})
}

func TestLateRequestsArriveAfterClientDisconnects(t *testing.T) {
	p, far, near := behindProxy(t)
	const late = 200 * time.Millisecond
	began := time.Now()
	p.Late(late)
	far.send("SET", "k", "v")
	waitTally(t, p, Tally{Late: 1})
	far.conn.Close()
	p.Heal() // the request in flight stays delayed
	if got := dial(t, "tcp", p.Addr()).ask("SETNX", "k", "overtook"); got != ":1" && time.Since(began) < late {
		t.Errorf("SETNX: %q", got)
	}
	waitValue(t, near, "k", "v")
	if took := time.Since(began); took < late {
		t.Errorf("request arrived too early, after %v", took)
	}
}

func TestPendingCountsRequestsUntilForwardedOrDropped(t *testing.T) {
	for name, finish := range map[string]func(*Proxy){
		"heal":  (*Proxy).Heal,
		"reset": (*Proxy).Reset,
		"hole":  func(p *Proxy) { p.Hole(Requests) },
	} {
		t.Run(name, func(t *testing.T) {
			p, far, _ := behindProxy(t)
			waitPending := func(want int) {
				t.Helper()
				for deadline := time.Now().Add(testTimeout); p.Pending() != want; time.Sleep(time.Millisecond) {
					if time.Now().After(deadline) {
						t.Fatalf("Pending = %d, want %d", p.Pending(), want)
					}
				}
			}
			p.Hold(Requests)
			far.send("PING")
			far.send("PING")
			if name != "heal" { // with "heal", closing would also clear the count
				far.conn.Close()
			}
			waitPending(2)
			finish(p)
			waitPending(0)
		})
	}
}

func TestLoseExecutesRequestOnceAndDisconnects(t *testing.T) {
	p, far, near := behindProxy(t)
	near.ask("SET", "k", "5")
	p.Lose(1)
	far.send("INCR", "k")
	if err := far.ended(); err != io.EOF {
		t.Errorf("read: got %v, want EOF", err)
	}
	checkValue(t, near, "k", "6")
	waitTally(t, p, Tally{Lost: 1})
	if got := dial(t, "tcp", p.Addr()).ask("INCR", "k"); got != ":7" {
		t.Errorf("the next INCR: %q", got)
	}
}

func TestLateRequestIsNotOvertakenOnItsConnection(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Late(100 * time.Millisecond)
	far.send("SET", "k", "first")
	waitTally(t, p, Tally{Late: 1})
	p.Late(0)
	if got := far.ask("SET", "k", "second") + far.line(); got != "+OK+OK" {
		t.Errorf("SET: %q", got)
	}
	checkValue(t, near, "k", "second")
	waitTally(t, p, Tally{Late: 1})
}

func TestLoseDisconnectsAfterAllMatchesExecute(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Lose(2)
	fmt.Fprintf(far.conn, "INCR k\r\nBLPOP list 0\r\n")
	waitTally(t, p, Tally{Lost: 1})
	far.silent()
	near.ask("RPUSH", "list", "v")
	far.ended()
	waitTally(t, p, Tally{Lost: 2})
	if got := near.ask("LLEN", "list"); got != ":0" {
		t.Errorf("LLEN: %q", got)
	}
}

func TestLoseDropsLaterUnmatchedRequests(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Lose(2, "incr")
	fmt.Fprintf(far.conn, "PING\r\nINCR a\r\nPING\r\nINCR b\r\nINCR c\r\n")
	if got := far.line(); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
	far.ended()
	waitTally(t, p, Tally{Lost: 2})
	near.send("MGET", "a", "b", "c")
	if got := near.line() + near.bulk() + near.bulk() + near.line(); got != "*311$-1" {
		t.Errorf("MGET: %q", got)
	}
}

func TestMuteExecutesRequestAndKeepsConnection(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Mute(1, "incr")
	if got := far.ask("PING"); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
	far.send("INCR", "k")
	waitTally(t, p, Tally{Muted: 1})
	checkValue(t, near, "k", "1")
	if got := far.ask("INCR", "k"); got != ":2" {
		t.Errorf("the next INCR: %q", got)
	}
}

func TestProxyDisconnectsWhenServerDies(t *testing.T) {
	s := start(t, Options{})
	p, err := NewProxy(s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	far := dial(t, "tcp", p.Addr())
	far.ask("PING")
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	far.ended()
	young := dial(t, "tcp", p.Addr())
	young.send("PING")
	if err := young.ended(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read with the server down: got %v, want ECONNRESET", err)
	}
}

func TestClosedProxyLeavesNoGoroutine(t *testing.T) {
	faults := map[string]func(p *Proxy){
		"none":  func(p *Proxy) {},
		"cut":   (*Proxy).Cut,
		"hole":  func(p *Proxy) { p.Hole(Both) },
		"hold":  func(p *Proxy) { p.Hold(Both) },
		"held":  func(p *Proxy) { p.Hold(Replies) },
		"late":  func(p *Proxy) { p.Late(time.Hour) },
		"lag":   func(p *Proxy) { p.Lag(time.Hour) },
		"lose":  func(p *Proxy) { p.Lose(1) },
		"mute":  func(p *Proxy) { p.Mute(1) },
		"heals": func(p *Proxy) { p.Hole(Both); p.Heal() },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			p, far, _ := behindProxy(t)
			dial(t, "tcp", p.Addr()) // an idle connection
			if proxyGoroutines() == 0 {
				t.Fatal("found no proxy goroutines before Close; cannot detect leaks")
			}
			fault(p)
			far.send("PING")
			p.Close()
			p.Close()
			if n := proxyGoroutines(); n > 0 {
				t.Errorf("%d goroutines leaked", n)
			}
			far.conn.Close()
		})
	}
}

// proxyGoroutines returns the number of running proxy goroutines.
func proxyGoroutines() (count int) {
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		if strings.Contains(stack, "redisproc.(*link)") || strings.Contains(stack, "redisproc.(*Proxy).accept") {
			count++
		}
	}
	return count
}

func TestResetLetsNewConnectionsWork(t *testing.T) {
	p, far, _ := behindProxy(t)
	p.Reset()
	if err := far.ended(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read: got %v, want ECONNRESET", err)
	}
	if got := dial(t, "tcp", p.Addr()).ask("PING"); got != "+PONG" {
		t.Errorf("PING on a new connection: %q", got)
	}
	waitTally(t, p, Tally{Cut: 1})
}

func TestForgetSilencesOnlyExistingConnections(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Forget()
	far.send("SET", "k", "lost")
	waitTally(t, p, Tally{Forgotten: 1, Swallowed: len("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\nlost\r\n")})
	far.silent()
	if got := dial(t, "tcp", p.Addr()).ask("SET", "k", "new"); got != "+OK" {
		t.Errorf("SET on a new connection: %q", got)
	}
	checkValue(t, near, "k", "new")
	p.Heal()
	if err := far.ended(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read after Heal: got %v, want ECONNRESET", err)
	}
}

func TestAwaySurvivesHealAndIsNotTallied(t *testing.T) {
	const trip = 40 * time.Millisecond
	p, far, _ := behindProxy(t)
	p.Away(trip)
	p.Heal()
	began := time.Now()
	if got := far.ask("PING"); got != "+PONG" {
		t.Errorf("PING: %q", got)
	}
	if took := time.Since(began); took < trip {
		t.Errorf("a round trip took %v, want at least %v", took, trip)
	}
	waitTally(t, p, Tally{})
}

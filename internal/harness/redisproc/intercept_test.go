package redisproc

import (
	"context"
	"io"
	"net"
	"reflect"
	"slices"
	"testing"
	"time"
)

// waitRecorded waits until the proxy has recorded exactly want.
func waitRecorded(t *testing.T, p *Proxy, want ...Request) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !reflect.DeepEqual(p.Recorded(), want); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("got  %v\nwant %v", p.Recorded(), want)
		}
	}
}

// checkLines checks the next lines of replies.
func (c *client) checkLines(want ...string) {
	c.t.Helper()
	for _, line := range want {
		if got := c.line(); got != line {
			c.t.Errorf("got reply %q, want %q", got, line)
		}
	}
}

// increments is a pipeline that raises k to 1, 3 and 7, so that the value shows
// which commands ran.
const increments = "INCRBY k 1\r\nINCRBY k 2\r\nINCRBY k 4\r\n"

func TestRecordKeepsRequestsSinceLastCall(t *testing.T) {
	p, far, _ := behindProxy(t)
	waitRecorded(t, p) // recording is off by default
	p.Record()
	far.ask("SeT", "k", "a b")
	dial(t, "tcp", p.Addr()).ask("PING")
	waitRecorded(t, p, Request{1, []string{"SeT", "k", "a b"}}, Request{2, []string{"PING"}})
	if r := p.Recorded()[0]; r.Name() != "set" || !r.Mentions("a b") || r.Mentions("a") {
		t.Errorf("%v: wrong result from Name or Mentions", r)
	}
	p.Record()
	p.Hole(Requests)
	far.send("DEL", "k")
	waitRecorded(t, p, Request{1, []string{"DEL", "k"}})
}

func TestHookRunsBetweenCommandsOfPipeline(t *testing.T) {
	p, far, near := behindProxy(t)
	arrived, proceed := make(chan Request, 3), make(chan struct{})
	defer close(proceed)
	p.Hold(Requests)
	io.WriteString(far.conn, increments)
	waitTally(t, p, Tally{Held: 1})
	p.Intercept(func(r Request) Verdict { // applies to the requests that are held, too
		arrived <- r
		<-proceed
		return Forward
	})
	p.Heal()
	for i, step := range []struct{ by, before, reply string }{{"1", "", ":1"}, {"2", "1", ":3"}, {"4", "3", ":7"}} {
		select {
		case r := <-arrived:
			if want := []string{"INCRBY", "k", step.by}; r.Conn != 1 || !slices.Equal(r.Words, want) {
				t.Errorf("got %v, want %q on connection 1", r, want)
			}
		case <-time.After(testTimeout):
			t.Fatalf("request %d was not intercepted", i)
		}
		checkValue(t, near, "k", step.before)
		if got := p.Pending(); got != 3-i {
			t.Errorf("got %d pending requests, want %d", got, 3-i)
		}
		proceed <- struct{}{}
		far.checkLines(step.reply)
	}
	p.Intercept(nil)
	if got := far.ask("PING"); got != "+PONG" || len(arrived) > 0 {
		t.Errorf("without a hook: got %q and %d calls", got, len(arrived))
	}
}

func TestHookWaitsForEarlierReply(t *testing.T) {
	for _, name := range []string{"reply", "close"} {
		t.Run(name, func(t *testing.T) {
			p, far, near := behindProxy(t)
			seen := make(chan string, 2)
			p.Intercept(func(r Request) Verdict { seen <- r.Name(); return Forward })
			io.WriteString(far.conn, "BLPOP list 0\r\nPING\r\n")
			select {
			case <-seen:
			case <-time.After(testTimeout):
				t.Fatal("BLPOP was not intercepted")
			}
			far.silent()
			if name == "close" {
				p.Close()
			}
			if len(seen) > 0 {
				t.Fatal("PING was intercepted before BLPOP had a reply")
			}
			if name == "reply" {
				near.ask("RPUSH", "list", "v")
				far.checkLines("*2", "$4", "list", "$1", "v", "+PONG")
			}
		})
	}
}

func TestBlockedHookStopsOnlyItsConnection(t *testing.T) {
	p, far, _ := behindProxy(t)
	blocked, release := context.WithCancel(t.Context())
	defer release()
	p.Record()
	p.Intercept(func(r Request) Verdict {
		if r.Conn == 1 {
			<-blocked.Done()
		}
		return Forward
	})
	incr := Request{1, []string{"INCR", "k"}}
	far.send(incr.Words...)
	waitRecorded(t, p, incr)
	far.send(incr.Words...)
	waitRecorded(t, p, incr, incr)
	if got := dial(t, "tcp", p.Addr()).ask(incr.Words...); got != ":1" {
		t.Errorf("INCR on another connection: %q", got)
	}
	release()
	far.checkLines(":2", ":3")
}

func TestDropClosesConnectionAfterEarlierReplies(t *testing.T) {
	for name, tc := range map[string]struct {
		verdict Verdict
		value   string
		lost    int
	}{
		"request": {DropRequest, "1", 0},
		"reply":   {DropReply, "3", 1},
	} {
		t.Run(name, func(t *testing.T) {
			p, far, near := behindProxy(t)
			p.Away(40 * time.Millisecond) // the first reply is still in flight at the drop
			p.Intercept(func(r Request) Verdict {
				if r.Mentions("4") {
					t.Error("a request after the drop was intercepted")
				}
				if r.Mentions("2") {
					return tc.verdict
				}
				return Forward
			})
			io.WriteString(far.conn, increments)
			far.checkLines(":1")
			if err := far.ended(); err != io.EOF {
				t.Errorf("read: got %v, want EOF", err)
			}
			checkValue(t, near, "k", tc.value)
			waitTally(t, p, Tally{Lost: tc.lost})
			if got := dial(t, "tcp", p.Addr()).ask("PING"); got != "+PONG" {
				t.Errorf("PING on a new connection: %q", got)
			}
		})
	}
}

func TestHookCanStartFaultInPipeline(t *testing.T) {
	p, far, near := behindProxy(t)
	p.Intercept(func(r Request) Verdict {
		if r.Mentions("2") {
			p.Hold(Requests)
		}
		return Forward
	})
	io.WriteString(far.conn, increments)
	far.checkLines(":1", ":3")
	waitTally(t, p, Tally{Held: 1})
	checkValue(t, near, "k", "3")
	p.Heal()
	far.checkLines(":7")
}

func TestTruncatedRequestIsNotRecordedOrIntercepted(t *testing.T) {
	p, far, _ := behindProxy(t)
	p.Record()
	p.Intercept(func(r Request) Verdict { t.Errorf("intercepted %v", r); return Forward })
	io.WriteString(far.conn, "*2\r\n$3\r\nGET\r\n$1")
	far.conn.(*net.TCPConn).CloseWrite()
	if err := far.ended(); err != io.EOF {
		t.Errorf("read: got %v, want EOF", err)
	}
	waitRecorded(t, p)
}

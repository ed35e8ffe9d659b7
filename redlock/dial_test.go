package redlock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
)

// An unescaped password can end up in any component of a parsed URL, so errors
// must not quote those components.
func TestDialErrorsDoNotLeakURL(t *testing.T) {
	const half, other = "hunter2", "swordfish"
	for _, url := range []string{
		"redis://u:" + half + "/" + other + "@h:6379",
		"redis://u:1/" + other + "@h:6379",
		"redis://u:1/" + other + "/" + half + "@h:6379/0",
		"redis://u:" + half + "?" + other + "@h:6379",
		"redis://u:1?" + other + "@h:6379",
		"redis://u:1?" + other + "=" + half + "@h:6379",
		"redis://u:" + half + "#" + other + "@h:6379",
		"redis://u:12#" + other + "@h:6379",
		"redis://u:12#@" + other,
		"redis://" + other + ":6379/0#",
		"redis:u:" + half + "@" + other,
		"redis:u:" + half + "@" + other + ":6379/0",
		"redis:/0",
		"redis:",
		"redis:///0",
		"redis:///0?client_name=" + half,
		"redis://:6379/0",
		"redis://u:" + half + "@",
		"redis://u:" + half + "@:6379/0",
		"redis:///u:" + half + "@" + other,
		"rediss://u:" + half + "@/0",
		"rediss:u:" + half + "@" + other,
		"redis://u:" + half + "%" + other + "@h:6379",
		"redis://u:" + half + "%zz" + other + "@h:6379",
		"redis://u:" + half + " " + other + "@h:6379",
		"redis://u:" + half + "\n" + other + "@h:6379",
		"redis://u:" + half + "[" + other + "@h:6379",
		"redis://u:" + half + "\\" + other + "@h:6379",
		"redis://u:" + half + "@" + other + "@h:port",
		"redis://u:" + half + "@h:6379/" + other,
		"redis://u:" + half + "@h:6379/0/" + other,
		"redis://u:" + half + "@h:6379?db=" + other,
		"redis://u:" + half + "@h:6379?" + other,
		"redis://u:" + half + "@h:6379?pool_size=" + other,
		"redis://u:" + half + "@h:6379?dial_timeout=" + other,
		"redis://u:" + half + "@h:6379?pool_fifo=" + other,
		"redis://u:" + half + "@h:6379?dial_timeout=1&dial_timeout=" + other,
		"redis://u:" + half + "@[::1",
		"rediss://u:" + half + "@h:6379?skip_verify=" + other,
		"unix://u:" + half + "/" + other + "@/run/redis.sock",
		"unix://u:12/" + other + "@/run/redis.sock",
		"unix://" + half + "/redis.sock",
		"unix:" + half + "/redis.sock",
		"unix:///run/" + half + "#" + other + ".sock",
		"unix://u:" + half + "@",
		"unix://u:" + half + "@/run/redis.sock?" + other,
		"http://u:" + half + "@h",
		half + "://u@h",
		half + ":" + other + "@h:6379",
		"u:" + half + "@h:6379",
		":" + half + "@h:6379",
		half + "@h:6379",
		half + "%zz",
		"//u:" + half + "@h",
		"",
	} {
		for i, urls := range [][]string{{url}, {"redis://127.0.0.1:1", url}} {
			err := dialError(t, urls...)
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), fmt.Sprintf("URL %d of %d", i+1, len(urls))) {
				t.Errorf("%q: got %v, want ErrInvalid with the URL's position", url, err)
			}
			if text := formatErrorTree(err); strings.Contains(text, half) || strings.Contains(text, other) {
				t.Errorf("part of %q appears in the error: %s", url, text)
			}
		}
	}
}

// dialError returns Dial's error for malformed urls. If they are accepted, it ends
// the test before Dial can connect to them.
func dialError(t *testing.T, urls ...string) error {
	t.Helper()
	if _, err := ParseNodes(urls...); err == nil {
		t.Fatalf("%q was accepted, want an error", urls)
	}
	_, err := Dial(urls, Config{})
	return err
}

// The defaults for omitted URL components are the same on every machine. The test
// stops short of Dial, which would connect to whatever listens on those ports.
func TestDialFillsInPortAndDatabase(t *testing.T) {
	for url, want := range map[string]string{
		"redis://127.0.0.1":                  "127.0.0.1:6379",
		"redis://127.0.0.1:":                 "127.0.0.1:6379",
		"redis://127.0.0.1:7001/":            "127.0.0.1:7001",
		"redis://localhost":                  "localhost:6379",
		"redis://u:p%23w@127.0.0.1:7001/3":   "127.0.0.1:7001",
		"redis://u:@127.0.0.1?db=3":          "127.0.0.1:6379",
		"REDIS://127.0.0.1":                  "127.0.0.1:6379",
		"rediss://[::1]":                     "[::1]:6379",
		"unix:///nowhere/redis.sock":         "/nowhere/redis.sock",
		"unix:/nowhere/redis.sock":           "/nowhere/redis.sock",
		"unix://u:p@/nowhere/r%23.sock?db=1": "/nowhere/r#.sock",
	} {
		nodes, err := ParseNodes(url)
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		if got := nodes[0].String(); got != want {
			t.Errorf("%s: got node %s, want %s", url, got, want)
		}
	}
}

func TestDialReadsEncodedPasswords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, passwordProtected)
		encoded := "s3cret%2Fp%3Fss%23w%40rd%3A%2541"
		for _, url := range []string{"redis://:" + encoded + "@127.0.0.1:7001", "redis://locker:" + encoded + "@127.0.0.1:7001/3"} {
			o, err := redis.ParseURL(url)
			if err != nil {
				t.Fatal(err)
			}
			o.Dialer = s.Dialer()
			l := newLocker(t, []Node{Redis(o)}, Config{})
			cycle(t, l, "k")
			if err := l.Close(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestDialAcceptsCommonAddressForms(t *testing.T) {
	t.Parallel()
	var addrs [3]string
	for i := range addrs {
		addrs[i] = startServer(t, redisproc.Options{}).Addr()
	}
	a, b, c := addrs[0], addrs[1], addrs[2]
	for i, urls := range [][]string{
		{a, b, c},
		{"valkey://" + a, "REDIS://" + b + "\n", " " + c},
		{"redis://" + a + ", redis://" + b, c},
		{a + " " + b + "\r\n" + c + "\r\n"},
	} {
		l, err := Dial(urls, realServerConfig())
		if err != nil {
			t.Errorf("Dial(%q): %v", urls, err)
			continue
		}
		if l.nodes.Len() != 3 {
			t.Errorf("Dial(%q) has %d nodes, want 3", urls, l.nodes.Len())
		}
		awaitVoters(t, l) // host:port cannot raise the dial timeout
		cycle(t, l, fmt.Sprint("k", i))
		mustCloseLocker(t, l)
	}
}

// A failed Conn must not reconnect by itself. Its client ID would change, and
// the Conn that replaces it would not know which connection to kill.
func TestConnNeverReconnects(t *testing.T) {
	for name, end := range map[string]func(s *respfake.Server){
		"cut":      func(s *respfake.Server) { s.Cut() },
		"restart":  func(s *respfake.Server) { s.Restart(true) },
		"lost":     func(s *respfake.Server) { s.Lose(1) },
		"muted":    func(s *respfake.Server) { s.Mute(1) },
		"hung":     func(s *respfake.Server) { s.Hang() },
		"readonly": func(s *respfake.Server) { s.Reply("*", "READONLY You can't write against a read only replica.") },
		"moved":    func(s *respfake.Server) { s.Reply("*", "MOVED 1 127.0.0.1:7001") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				n := Redis(respOptions(s, 0))
				c := dialConn(t, n, connLimit)
				mustSend(t, c, acquireOp("before", "t", time.Hour))
				end(s)
				for i := range 3 {
					flight := flightOf(acquireOp("after", "t", time.Hour))
					if err := c.Send(t.Context(), flight); err == nil {
						t.Errorf("flight %d succeeded on a failed connection", i)
					}
					if flight[0].Reply.Vote != quorum.Unknown {
						t.Errorf("flight %d on a failed connection: got %s, want unknown", i, formatReplies(flight))
					}
					// Remove the fault. Later flights must still fail.
					s.Continue()
					s.Reply("*", "")
				}
				if err := c.Kill(t.Context(), 77); err == nil {
					t.Error("Kill succeeded on a failed connection")
				}
				if err := c.Send(t.Context(), nil); err == nil {
					t.Error("PING succeeded on a failed connection")
				}
				c.Close()
				c.Close()
				time.Sleep(10 * time.Second)
				if s.Accepted() != 1 || s.Conns() != 0 {
					t.Errorf("%d connections were made, %d are open", s.Accepted(), s.Conns())
				}
				mustSend(t, dialConn(t, n, connLimit), acquireOp("anew", "t", time.Hour))
			})
		})
	}
}

func TestKillClosesConnectionAndDropsPendingRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		n := Redis(respOptions(s, 0))
		old := dialConn(t, n, connLimit)
		s.Late(time.Minute)
		go old.Send(context.Background(), flightOf(acquireOp("late", "t", time.Hour)))
		synctest.Wait()
		s.Late(0)
		c := dialConn(t, n, connLimit)
		if c.Peer().RunID == "" || c.Peer().RunID != old.Peer().RunID || c.Peer().ID == old.Peer().ID {
			t.Errorf("peers %+v and %+v", old.Peer(), c.Peer())
		}
		for range 2 { // killing a closed connection is not an error
			if err := c.Kill(t.Context(), old.Peer().ID); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Minute)
		if left := keysOn(s); left != nil {
			t.Errorf("leftover keys: %q", left)
		}
		if s.Conns() != 1 {
			t.Errorf("%d connections", s.Conns())
		}
		s.Reply("client|kill", "NOPERM no")
		if err := c.Kill(t.Context(), 77); !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "NOPERM") {
			t.Errorf("got %v", err)
		}
		s.Cut()
		if err := c.Kill(t.Context(), 77); err == nil || errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("got %v, want a connection error", err)
		}
	})
}

// Pool, retry and command timeout options are meant for the application's own
// client, and must not affect the node.
func TestRedisNodeUsesOnlyConnectionOptions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		for i, s := range servers {
			o := respOptions(s, i)
			o.PoolSize, o.MinIdleConns, o.PipelinePoolSize = 100, 10, 10
			o.MaxRetries, o.DialerRetries = 10, 10
			o.ReadTimeout, o.WriteTimeout, o.PoolTimeout = time.Nanosecond, time.Nanosecond, time.Nanosecond
			o.ConnMaxLifetime, o.ConnMaxIdleTime = time.Second, time.Second
			o.Limiter = rejectingLimiter{}
			nodes[i] = Redis(o)
			*o = redis.Options{} // Redis must have copied the options
		}
		l := newLocker(t, nodes, Config{})
		for i := range 20 {
			cycle(t, l, fmt.Sprint(i))
			time.Sleep(700 * time.Millisecond)
		}
		for i, s := range servers {
			if s.Accepted() != 1 || s.Conns() != 1 {
				t.Errorf("node %d: %d connections were made, %d are open", i+1, s.Accepted(), s.Conns())
			}
		}
	})
}

type rejectingLimiter struct{}

func (rejectingLimiter) Allow() error { return errors.New("refused by the application's limiter") }

func (rejectingLimiter) ReportResult(error) {}

func TestOneConnectionPerNodeWhileOpenNoneAfterClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 5, respfake.Options{})
		l := newLocker(t, nodes, Config{})
		var wg sync.WaitGroup
		for w := range 64 {
			wg.Go(func() {
				for i := range 5 {
					cycle(t, l, fmt.Sprint(w, "/", i))
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Hour) // PINGs keep the connections open
		for i, s := range servers {
			if s.Accepted() != 1 || s.Conns() != 1 {
				t.Errorf("node %d: %d connections were made, %d are open", i+1, s.Accepted(), s.Conns())
			}
		}
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		for i, s := range servers {
			if s.Accepted() != 1 || s.Conns() != 0 {
				t.Errorf("after Close, node %d: %d connections were made, %d are open", i+1, s.Accepted(), s.Conns())
			}
		}
	})
}

func TestRedisNodeStringReturnsAddress(t *testing.T) {
	for _, test := range []struct {
		options redis.Options
		want    string
	}{
		{redis.Options{}, "localhost:6379"},
		{redis.Options{Addr: "Redis-1.Example:6379", Username: "u", Password: secret}, "redis-1.example:6379"},
		{redis.Options{Addr: "[::1]:6379"}, "[::1]:6379"},
		{redis.Options{Addr: "/run/Redis.sock", Password: secret}, "/run/Redis.sock"},
		{redis.Options{Network: "unix", Addr: "@Abstract:1"}, "@Abstract:1"},
	} {
		if got := Redis(&test.options).String(); got != test.want {
			t.Errorf("%+v: %q, want %q", test.options, got, test.want)
		}
	}
	if Redis(nil) != nil {
		t.Error("Redis(nil) returned a node, want nil")
	}
}

// The timeout applies to each flight separately, and starts when the flight is
// sent.
func TestConnTimeoutAppliesPerFlight(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit = 300 * time.Millisecond
		s := newRespServer(t, respfake.Options{})
		c := dialConn(t, Redis(respOptions(s, 0)), limit)
		for i := range 3 {
			time.Sleep(2 * limit)
			mustSend(t, c, acquireOp(fmt.Sprint(i), "t", time.Hour))
		}
		s.Hang()
		time.Sleep(2 * limit)
		began := time.Now()
		if err := c.Send(t.Context(), flightOf(acquireOp("k", "t", time.Hour))); err == nil || time.Since(began) != limit {
			t.Errorf("got %v after %v, want an error after %v", err, time.Since(began), limit)
		}
	})
}

// A connection remains usable after an idle PING in both protocol versions.
func TestPingWorksInRESP2AndRESP3(t *testing.T) {
	for _, proto := range []int{2, 3} {
		s := newRespServer(t, respfake.Options{})
		o := respOptions(s, 0)
		o.Protocol, o.DialTimeout = proto, hangTimeout
		c := dialConn(t, Redis(o), connLimit)
		if err := c.Send(t.Context(), nil); err != nil {
			t.Errorf("RESP%d: %v", proto, err)
		}
		mustSend(t, c, acquireOp("k", "t", time.Minute))
	}
}

const secret = "s3cret/p?ss#w@rd:%41"

var passwordProtected = respfake.Options{Users: map[string]respfake.User{
	"default": {Password: secret},
	"locker":  {Password: secret},
}}

// An authentication failure is reported on the first call, without revealing
// the password.
func TestRejectedCredentialsAreReported(t *testing.T) {
	for name, test := range map[string]struct {
		server   respfake.Options
		user     string
		password string
		want     string // "" if authentication succeeds
	}{
		"correct password":           {passwordProtected, "", secret, ""},
		"correct user":               {passwordProtected, "locker", secret, ""},
		"no password required":       {respfake.Options{}, "", "", ""},
		"correct password, no HELLO": {respfake.Options{NoHello: true, Users: passwordProtected.Users}, "", secret, ""},
		"correct user, no HELLO":     {respfake.Options{NoHello: true, Users: passwordProtected.Users}, "locker", secret, ""},
		"wrong password":             {passwordProtected, "", secret + "x", "WRONGPASS"},
		"wrong password for user":    {passwordProtected, "locker", "x" + secret, "WRONGPASS"},
		"wrong user":                 {passwordProtected, "stranger", secret, "WRONGPASS"},
		"no password":                {passwordProtected, "", "", "NOAUTH"},
		"no password for user":       {passwordProtected, "locker", "", "NOAUTH"},
		"no password, Redis 6.2":     {respfake.Options{Version: "6.2.14", Users: passwordProtected.Users}, "", "", "NOAUTH"},
		"wrong password, Redis 6.2":  {respfake.Options{Version: "6.2.14", Users: passwordProtected.Users}, "", "x" + secret, "WRONGPASS"},
		"wrong password, no HELLO":   {respfake.Options{NoHello: true, Users: passwordProtected.Users}, "", "x" + secret, "WRONGPASS"},
		"unexpected password":        {respfake.Options{NoHello: true}, "", secret, "without any password"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, test.server)
				o := respOptions(s, 0)
				o.Username, o.Password = test.user, test.password
				var d traceRecorder
				l := newLocker(t, []Node{Redis(o)}, Config{Trace: d.trace()})
				lease, err := l.TryAcquire(t.Context(), "k")
				if test.want == "" {
					if err != nil {
						t.Fatal(err)
					}
					if err := lease.Release(t.Context()); err != nil {
						t.Error(err)
					}
				} else {
					if !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), test.want) {
						t.Fatalf("got %v, want ErrNoQuorum that names %s", err, test.want)
					}
					time.Sleep(time.Second)
					_, again := l.TryAcquire(t.Context(), "k")
					if again == nil || !strings.Contains(again.Error(), test.want) {
						t.Errorf("second attempt: got %v, want the same authentication error", again)
					}
					if n := commandCount(s, "set", "get", "eval", "evalsha"); n > 0 {
						t.Errorf("%d lock commands were sent without authentication", n)
					}
					// The lane reconnects once per backoff interval, and closes
					// each failed connection.
					if n := s.Accepted(); n > 12 || s.Conns() > 1 {
						t.Errorf("%d connections in a second, %d at once", n, s.Conns())
					}
					if text := formatErrorTree(err) + formatErrorTree(again); test.password != "" && strings.Contains(text, test.password) {
						t.Errorf("error contains the password:\n%s", text)
					}
				}
				l.Close(t.Context())
				synctest.Wait()
				if text := d.text(); test.password != "" && strings.Contains(text, test.password) {
					t.Errorf("trace events contain the password:\n%s", text)
				}
				if s.Conns() != 0 {
					t.Errorf("%d connections after Close", s.Conns())
				}
			})
		})
	}
}

// Three of five nodes reject the password.
func TestWrongPasswordOnMajorityIsReportedImmediately(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var servers []*respfake.Server
		var nodes []Node
		for i := range 5 {
			s := newRespServer(t, passwordProtected)
			o := respOptions(s, i)
			o.Password = secret
			if i >= 2 {
				o.Password = "wrong-" + secret
			}
			servers, nodes = append(servers, s), append(nodes, Redis(o))
		}
		l := newLocker(t, nodes, Config{})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := l.TryAcquire(ctx, "k")
		if !errors.Is(err, ErrNoQuorum) || strings.Count(err.Error(), "WRONGPASS") != 3 {
			t.Errorf("first attempt: got %v, want ErrNoQuorum with 3 WRONGPASS errors", err)
		}
		_, err = l.Acquire(ctx, "k")
		var failure *AttemptError
		if !errors.As(err, &failure) || strings.Count(err.Error(), "WRONGPASS") != 3 || strings.Contains(formatErrorTree(err), secret) {
			t.Fatalf("got %v", err)
		}
		// The average backoff is 125 ms.
		if failure.Attempts > 100 {
			t.Errorf("got %d attempts in 5s, want at most 100", failure.Attempts)
		}
		synctest.Wait()
		if left := leftoverKeys(servers); left != nil {
			t.Errorf("leftover keys: %v", left)
		}
	})
}

// The cleanup after a failed attempt must not overwrite the nodes' errors.
func TestVotesReportEachRedisNodeFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 5, respfake.Options{})
		servers[1] = newRespServer(t, passwordProtected)
		nodes[1] = Redis(respOptions(servers[1], 1))
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		servers[3].Do(0, func(tx *respfake.Tx) { tx.Set("k", "somebody-else", respfake.SetOptions{}) })
		servers[4].Refuse(true)
		servers[4].Cut()
		time.Sleep(2 * lane.IdlePing) // let the lane detect the outage
		servers[2].Hang()

		_, err := l.TryAcquire(t.Context(), "k")
		var failure *AttemptError
		if !errors.As(err, &failure) || !errors.Is(err, ErrNoQuorum) {
			t.Fatalf("got %v, want ErrNoQuorum", err)
		}
		for i, want := range []struct {
			vote quorum.Vote
			text string
		}{
			{quorum.Granted, ""}, {quorum.Unsent, "NOAUTH"}, {quorum.Unknown, "reply not needed"}, {quorum.Denied, ""}, {quorum.Unsent, "refused"},
		} {
			v := failure.Votes[i]
			if v.Node != nodes[i].String() || v.Vote != want.vote || (v.Err == nil) != (want.text == "") || v.Err != nil && !strings.Contains(v.Err.Error(), want.text) {
				t.Errorf("vote %d: %v, want %v %s", i+1, v, want.vote, want.text)
			}
			if listed := v.Err != round.ErrNotAwaited; v.Err != nil && strings.Contains(err.Error(), v.Err.Error()) != listed {
				t.Errorf("got %v, want node %d listed: %t", err, i+1, listed)
			}
		}
		if strings.Contains(formatErrorTree(err), "somebody-else") {
			t.Errorf("error contains a lock token: %v", err)
		}
	})
}

// Lock tokens prove ownership, so they must not appear in errors or trace
// events.
func TestTokensAreNotPrinted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		var d, rivals traceRecorder
		l := newLocker(t, nodes, Config{TTL: time.Second, Trace: d.trace()})
		rival := newLocker(t, nodes, Config{TTL: time.Second, Trace: rivals.trace()})
		lease := acquire(t, l, "k")
		synctest.Wait()
		text := fmt.Sprintf("%v %+v %#v", lease.Token(), lease.Token(), lease.Token())
		_, err := rival.TryAcquire(t.Context(), "k")
		text += formatErrorTree(err)
		seen, err := rival.Inspect(t.Context(), "k")
		text += fmt.Sprintf("%+v %#v %v", seen, seen, err)
		for _, s := range servers {
			s.Do(0, func(tx *respfake.Tx) { tx.Set("k", "the-token-of-somebody-else", respfake.SetOptions{}) })
		}
		text += formatErrorTree(lease.Extend(t.Context(), time.Second)) + formatErrorTree(lease.Release(t.Context()))
		text += d.text() + rivals.text()
		for _, token := range []string{string(lease.Token()), "the-token-of-somebody-else"} {
			if strings.Contains(text, token) {
				t.Errorf("token %s appears in:\n%s", token, text)
			}
			if digest := Token(token).Digest(); !strings.Contains(text, digest) {
				t.Errorf("test setup: digest %s does not appear in the output", digest)
			}
		}
	})
}

// An issuer is an auth.StreamingCredentialsProvider whose credentials a test
// can rotate.
type issuer struct {
	mu        sync.Mutex
	now       auth.Credentials
	err       error
	listeners map[auth.CredentialsListener]bool
}

func (i *issuer) Subscribe(l auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.err != nil {
		return nil, nil, i.err
	}
	if i.listeners == nil {
		i.listeners = make(map[auth.CredentialsListener]bool)
	}
	i.listeners[l] = true
	return i.now, func() error {
		i.mu.Lock()
		defer i.mu.Unlock()
		delete(i.listeners, l)
		return nil
	}, nil
}

func (i *issuer) issue(user, password string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.now = auth.NewBasicCredentials(user, password)
	for l := range i.listeners {
		l.OnNext(i.now)
	}
}

func (i *issuer) count() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.listeners)
}

// Rotated credentials are sent on the existing connection, before the next
// request or idle PING. If the node rejects them, the connection is closed.
func TestRotatedCredentialsAreSentOnExistingConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, passwordProtected)
		tokens := &issuer{now: auth.NewBasicCredentials("locker", secret)}
		o := respOptions(s, 0)
		o.StreamingCredentialsProvider = tokens
		var d traceRecorder
		l := newLocker(t, []Node{Redis(o)}, Config{Trace: d.trace()})
		cycle(t, l, "k")

		tokens.issue("default", secret)
		cycle(t, l, "k")
		tokens.issue("", secret)
		time.Sleep(2 * lane.IdlePing)
		var told []string
		for _, e := range s.Log("auth") {
			told = append(told, strings.Join(e.Args, " ")+e.Err)
		}
		if want := []string{"default " + secret, secret}; strings.Join(told, ",") != strings.Join(want, ",") {
			t.Errorf("got AUTH arguments %q, want %q", told, want)
		}
		if s.Accepted() != 1 || tokens.count() != 1 {
			t.Errorf("%d connections, %d listeners", s.Accepted(), tokens.count())
		}

		tokens.issue("locker", "expired-"+secret)
		_, err := l.TryAcquire(t.Context(), "k")
		if err == nil {
			_, err = l.TryAcquire(t.Context(), "k2")
		}
		if err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
			t.Errorf("with expired credentials: got %v, want WRONGPASS", err)
		}
		tokens.issue("locker", secret)
		time.Sleep(time.Second)
		cycle(t, l, "k3")
		l.Close(t.Context())
		synctest.Wait()
		if tokens.count() != 0 {
			t.Errorf("got %d listeners after Close, want 0", tokens.count())
		}
		if strings.Contains(formatErrorTree(err)+d.text(), secret) {
			t.Error("an error or trace event contains the password")
		}
	})
}

// If the provider returns no credentials, acquiring fails with an error that
// names the provider.
func TestProviderWithoutCredentialsIsReported(t *testing.T) {
	for name, tokens := range map[string]*issuer{
		"error":           {err: errors.New("no identity is assigned")},
		"nil credentials": {},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				o := respOptions(s, 0)
				o.StreamingCredentialsProvider = tokens
				l := newLocker(t, []Node{Redis(o)}, Config{AllowUnidentified: true})
				_, err := l.TryAcquire(t.Context(), "k")
				if !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), "StreamingCredentialsProvider") || tokens.err != nil && !strings.Contains(err.Error(), tokens.err.Error()) {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

// After a password change, a real server accepts the new password on the
// existing connection.
func TestRealServerAcceptsRotatedCredentials(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.do(t, "acl", "setuser", "locker", "on", ">first", "~*", "+@all")
	tokens := &issuer{now: auth.NewBasicCredentials("locker", "first")}
	s.options.StreamingCredentialsProvider = tokens
	c := dialConn(t, s.node(), hangTimeout)
	s.do(t, "acl", "setuser", "locker", "resetpass", ">second")
	tokens.issue("locker", "second")
	if got := formatReplies(mustSend(t, c, acquireOp("k", "t", time.Minute))); got != "granted" {
		t.Error(got)
	}
	s.do(t, "acl", "setuser", "locker", "resetpass", ">third")
	tokens.issue("locker", "wrong")
	if err := c.Send(context.Background(), nil); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("got %v", err)
	}
}

// Any handshake failure closes the connection and reports the cause. In
// particular, a failed SELECT must not cause keys to be set in the wrong
// database.
func TestFailedHandshakeClosesConnection(t *testing.T) {
	own := errors.New("callback error")
	for name, test := range map[string]struct {
		server respfake.Options
		client func(o *redis.Options)
		want   string
	}{
		"password":            {passwordProtected, func(o *redis.Options) { o.Password = "wrong" }, "WRONGPASS"},
		"no password":         {passwordProtected, func(o *redis.Options) {}, "NOAUTH"},
		"database":            {respfake.Options{}, func(o *redis.Options) { o.DB = 99 }, "DB index is out of range"},
		"database in cluster": {respfake.Options{Cluster: true}, func(o *redis.Options) { o.DB = 3 }, "SELECT is not allowed"},
		"name":                {respfake.Options{}, func(o *redis.Options) { o.ClientName = "a b" }, "Client names cannot contain spaces"},
		"OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(context.Context, *redis.Conn) error { return own }
		}, own.Error()},
		"reply in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(ctx context.Context, c *redis.Conn) error { return c.Incr(ctx, "list").Err() }
		}, "WRONGTYPE"},
		"wrapped in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(context.Context, *redis.Conn) error { return fmt.Errorf("callback context: %w", own) }
		}, "callback context: " + own.Error()},
		"deadline in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(context.Context, *redis.Conn) error { return context.DeadlineExceeded }
		}, context.DeadlineExceeded.Error()},
		"password, no HELLO": {respfake.Options{NoHello: true, Users: passwordProtected.Users}, func(o *redis.Options) { o.Password = "wrong" }, "WRONGPASS"},
		"nil reply in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(ctx context.Context, c *redis.Conn) error { return c.Get(ctx, "nothing").Err() }
		}, redis.Nil.Error()},
		"dialer": {respfake.Options{}, func(o *redis.Options) {
			o.Dialer = func(context.Context, string, string) (net.Conn, error) { return nil, own }
		}, own.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, test.server)
				s.Do(0, func(tx *respfake.Tx) { tx.Push("list", "item") })
				o := respOptions(s, 0)
				test.client(o)
				for range 3 {
					c, err := Redis(o).Connect(t.Context(), connLimit)
					if err == nil {
						c.Close()
					}
					if err == nil || !strings.Contains(err.Error(), test.want) {
						t.Errorf("got %v, want an error containing %q", err, test.want)
					}
					if errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%v matches context.DeadlineExceeded, but the caller's context is not done", err)
					}
				}
				synctest.Wait()
				if s.Conns() != 0 {
					t.Errorf("%d connections leaked", s.Conns())
				}
				for _, unidentified := range []bool{false, true} {
					l := newLocker(t, []Node{Redis(o)}, Config{AllowUnidentified: unidentified})
					_, err := l.TryAcquire(t.Context(), "k")
					if !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "permit INFO") {
						t.Errorf("AllowUnidentified %v: got %v, want ErrNoQuorum and %q", unidentified, err, test.want)
					}
				}
				if n := commandCount(s, "set", "eval", "evalsha"); n != 0 {
					t.Errorf("got %d lock commands, want 0", n)
				}
			})
		})
	}
}

// OnConnect runs before the library's own commands, which may depend on it.
func TestOnConnectRunsBeforeLockCommands(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		o := respOptions(s, 0)
		o.DB, o.ClientName = 3, "me"
		o.OnConnect = func(ctx context.Context, c *redis.Conn) error {
			return c.SetNX(ctx, "mine", "x", time.Minute).Err()
		}
		c := dialConn(t, Redis(o), connLimit)
		mustSend(t, c, acquireOp("k", "t", time.Minute))
		var order []string
		for _, e := range s.Log() {
			order = append(order, e.Name)
		}
		want := []string{"hello", "select", "client|setname", "client|setinfo", "client|setinfo", "set", "client|id", "info", "set"}
		if !slices.Equal(order, want) {
			t.Errorf("sent %q, want %q", order, want)
		}
		s.Do(3, func(tx *respfake.Tx) {
			if got := tx.Keys(); !slices.Equal(got, []string{"k", "mine"}) {
				t.Errorf("the database holds %q", got)
			}
		})
	})
}

// Peer reports the client ID and run ID if the ACL allows reading them. The
// connection works either way.
func TestConnPeerReportsPermittedIDs(t *testing.T) {
	for name, test := range map[string]struct {
		deny      []string
		id, runID bool
	}{
		"all allowed":       {nil, true, true},
		"no INFO":           {[]string{"info"}, true, false},
		"no CLIENT ID":      {[]string{"client|id"}, false, true},
		"no CLIENT":         {[]string{"client"}, false, true},
		"no INFO or CLIENT": {[]string{"info", "client"}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{Users: map[string]respfake.User{"default": {Deny: test.deny}}})
				n := Redis(respOptions(s, 0))
				first, second := dialConn(t, n, connLimit), dialConn(t, n, connLimit)
				for i, c := range []Conn{first, second} {
					p := c.Peer()
					if (p.ID == int64(i+1)) != test.id || (p.ID == 0) == test.id || (p.RunID != "") != test.runID {
						t.Errorf("connection %d: %+v", i+1, p)
					}
					if got := formatReplies(mustSend(t, c, acquireOp(fmt.Sprint(i), "t", time.Minute))); got != "granted" {
						t.Errorf("connection %d: %s", i+1, got)
					}
				}
				s.Restart(false)
				third := dialConn(t, n, connLimit)
				if p := third.Peer(); test.id && p.ID != 1 || test.runID && p.RunID == first.Peer().RunID {
					t.Errorf("after a restart: %+v, before: %+v", p, first.Peer())
				}
			})
		})
	}
}

// A handshake with an unreachable or unresponsive node does not delay Close.
func TestCloseDoesNotWaitForAHandshake(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server){
		"blackhole": func(s *respfake.Server) { s.Blackhole(true) },
		"hung":      func(s *respfake.Server) { s.Hang() },
		"slow":      func(s *respfake.Server) { s.Lag(300 * time.Millisecond) },
		"muted":     func(s *respfake.Server) { s.Mute(1, "info") },
	} {
		for _, wait := range []time.Duration{0, 100 * time.Millisecond, 450 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " after ", wait), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					servers, nodes := respNodes(t, 3, respfake.Options{})
					for _, s := range servers {
						fault(s)
					}
					l := newLocker(t, nodes, Config{})
					time.Sleep(wait)
					synctest.Wait()
					start := time.Now()
					if err := l.Close(t.Context()); err != nil {
						t.Error(err)
					}
					if took := time.Since(start); took > 0 {
						t.Errorf("Close took %v", took)
					}
					if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrClosed) {
						t.Errorf("got %v, want ErrClosed", err)
					}
				})
			})
		}
	}
}

// DialTimeout, which defaults to one second, limits dialing and the handshake
// together.
func TestConnectHonorsDialTimeout(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server){
		"blackhole":    func(s *respfake.Server) { s.Blackhole(true) },
		"hung":         func(s *respfake.Server) { s.Hang() },
		"slow replies": func(s *respfake.Server) { s.Lag(400 * time.Millisecond) },
		"no HELLO":     func(s *respfake.Server) { s.Mute(1, "hello") },
		"no identity":  func(s *respfake.Server) { s.Mute(1, "info") },
	} {
		for timeout, want := range map[time.Duration]time.Duration{0: redisnode.DialTimeout, 300 * time.Millisecond: 300 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " ", timeout), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					fault(s)
					o := respOptions(s, 0)
					o.DialTimeout = timeout
					start := time.Now()
					_, err := Redis(o).Connect(t.Context(), connLimit)
					// The socket has the same deadline as the dial context, so
					// either may fire first.
					if took := time.Since(start); err == nil || took != want ||
						!strings.Contains(err.Error(), fmt.Sprint("within ", want)) && !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Errorf("after %v: %v", took, err)
					}
					if errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%v matches context.DeadlineExceeded, but the caller's context is not done", err)
					}
					s.Continue()
					time.Sleep(2 * time.Second)
					if s.Conns() != 0 {
						t.Errorf("%d connections leaked", s.Conns())
					}
				})
			})
		}
	}
}

// restricted allows only bob, who has no password, and carol to acquire locks.
var restricted = respfake.Options{Users: map[string]respfake.User{
	"default": {Deny: []string{"set"}},
	"bob":     {},
	"carol":   {Password: secret},
}}

// redisOptionCases holds test cases for the redis.Options fields that a node
// uses. In each, wanted must report true if and only if the option is set.
var redisOptionCases = map[string]struct {
	server respfake.Options
	set    func(o *redis.Options)
	wanted func(s *respfake.Server, c Conn, network, addr string) bool
}{
	"Network": {set: func(o *redis.Options) { o.Network = "tcp4" }, wanted: func(_ *respfake.Server, _ Conn, network, _ string) bool { return network == "tcp4" }},
	"Addr":    {set: func(o *redis.Options) { o.Addr = "127.0.0.1:7777" }, wanted: func(_ *respfake.Server, _ Conn, _, addr string) bool { return addr == "127.0.0.1:7777" }},

	"Username": {restricted, func(o *redis.Options) { o.Username, o.Password = "carol", secret }, maySet},
	"AuthEmptyPassword": {restricted, func(o *redis.Options) {
		o.Username = "bob"
		enableRedisOption("AuthEmptyPassword")(o)
	}, maySet},
	"Password": {restricted, func(o *redis.Options) { o.Username, o.Password = "carol", secret }, maySet},
	"CredentialsProvider": {restricted, func(o *redis.Options) {
		o.CredentialsProvider = func() (string, string) { return "carol", secret }
	}, maySet},
	"CredentialsProviderContext": {restricted, func(o *redis.Options) {
		o.CredentialsProviderContext = func(context.Context) (string, string, error) { return "carol", secret, nil }
	}, maySet},
	"StreamingCredentialsProvider": {restricted, func(o *redis.Options) {
		o.StreamingCredentialsProvider = &issuer{now: auth.NewBasicCredentials("carol", secret)}
	}, maySet},

	"DB": {set: func(o *redis.Options) { o.DB = 3 }, wanted: func(s *respfake.Server, c Conn, _, _ string) (there bool) {
		c.Send(context.Background(), flightOf(acquireOp("k", "t", connLimit)))
		s.Do(3, func(tx *respfake.Tx) { there = len(tx.Keys()) == 1 })
		return there
	}},
	"ClientName": {set: func(o *redis.Options) { o.ClientName = "me" }, wanted: sent("client|setname", "me")},
	"Protocol":   {set: func(o *redis.Options) { o.Protocol = 3 }, wanted: sent("hello", "3")},
	"OnConnect": {set: func(o *redis.Options) {
		o.OnConnect = func(ctx context.Context, c *redis.Conn) error { return c.Ping(ctx).Err() }
	}, wanted: sent("ping", "")},
	"IdentitySuffix":   {set: func(o *redis.Options) { o.IdentitySuffix = "mine" }, wanted: sent("client|setinfo", "(mine,")},
	"DisableIdentity":  {set: enableRedisOption("DisableIdentity"), wanted: notSent("client|setinfo")},
	"DisableIndentity": {set: enableRedisOption("DisableIndentity"), wanted: notSent("client|setinfo")},
}

// optionsTestedElsewhere maps options that have their own tests to those tests.
var optionsTestedElsewhere = map[string]func(t *testing.T){
	"Dialer":      TestOnConnectRunsBeforeLockCommands, // every test with an in-memory server uses Dialer
	"DialTimeout": TestConnectHonorsDialTimeout,
	"TLSConfig":   TestUntrustedCertificateIsRejected,
}

// enableRedisOption returns a function that enables a boolean option. It uses
// reflection because the option may be missing or deprecated in some go-redis
// versions.
func enableRedisOption(name string) func(o *redis.Options) {
	return func(o *redis.Options) {
		if f := reflect.ValueOf(o).Elem().FieldByName(name); f.IsValid() {
			f.SetBool(true)
		}
	}
}

func maySet(_ *respfake.Server, c Conn, _, _ string) bool {
	flight := flightOf(acquireOp("k", "t", connLimit))
	c.Send(context.Background(), flight)
	return formatReplies(flight) == "granted"
}

func sent(command, text string) func(*respfake.Server, Conn, string, string) bool {
	return func(s *respfake.Server, _ Conn, _, _ string) bool {
		return slices.ContainsFunc(s.Log(command), func(e respfake.Entry) bool { return strings.Contains(strings.Join(e.Args, " "), text) })
	}
}

func notSent(command string) func(*respfake.Server, Conn, string, string) bool {
	return func(s *respfake.Server, _ Conn, _, _ string) bool { return len(s.Log(command)) == 0 }
}

// Each new field of redis.Options must be listed in redisnode.Taken, and tested
// if nodes use it.
func TestEveryGoRedisOptionIsClassified(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[redis.Options]()) {
		takes, known := redisnode.Taken[f.Name]
		_, tried := redisOptionCases[f.Name]
		switch {
		case !f.IsExported():
		case !known:
			t.Errorf("redis.Options.%s is unknown: decide whether nodes use it and add it to redisnode.Taken", f.Name)
		case takes && !tried && optionsTestedElsewhere[f.Name] == nil:
			t.Errorf("redis.Options.%s is used by nodes but has no test", f.Name)
		}
	}
}

func TestConnectionOptionsTakeEffect(t *testing.T) {
	for name, trial := range redisOptionCases {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				for _, with := range []bool{true, false} {
					s := newRespServer(t, trial.server)
					o := respOptions(s, 0)
					trial.set(o)
					var network, addr string
					o.Dialer = func(ctx context.Context, n, a string) (net.Conn, error) {
						network, addr = n, a
						return s.Dialer()(ctx, n, a)
					}
					field := reflect.ValueOf(o).Elem().FieldByName(name)
					if !field.IsValid() {
						t.Skip("this version of go-redis does not have the option")
					}
					if !with {
						field.SetZero()
					}
					c, err := Redis(o).Connect(t.Context(), connLimit)
					if err != nil && with {
						t.Fatal(err)
					}
					if got := err == nil && trial.wanted(s, c, network, addr); got != with {
						t.Errorf("option set: %v, but in effect: %v", with, got)
					}
					if err == nil {
						c.Close()
					}
				}
			})
		})
	}
}

// Options that only concern the application's own commands have no effect on a
// node.
func TestNonConnectionOptionsAreIgnored(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		o := respOptions(s, 0)
		v := reflect.ValueOf(o).Elem()
		for name, takes := range redisnode.Taken {
			if f := v.FieldByName(name); !takes && f.IsValid() {
				switch f.Kind() {
				case reflect.Int, reflect.Int64:
					f.SetInt(7)
				case reflect.Bool:
					f.SetBool(true)
				case reflect.String:
					f.SetString("nonsense")
				case reflect.Pointer:
					f.Set(reflect.New(f.Type().Elem()))
				}
			}
		}
		o.Limiter = rejectingLimiter{}
		l := newLocker(t, []Node{Redis(o)}, Config{})
		cycle(t, l, "k")
		if s.Accepted() != 1 || s.Conns() != 1 {
			t.Errorf("%d connections were made, %d are open", s.Accepted(), s.Conns())
		}
	})
}

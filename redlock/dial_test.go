package redlock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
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
	"github.com/quorumlock/quorumlock/redlock/internal/flighttest"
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

func TestRedisReturnsNilForNilOptions(t *testing.T) {
	if Redis(nil) != nil {
		t.Error("Redis(nil) returned a node, want nil")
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

// Rotated credentials are sent on the existing connection, before the next
// request or idle PING. If the node rejects them, the connection is closed.
func TestRotatedCredentialsAreSentOnExistingConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, passwordProtected)
		tokens := &flighttest.Issuer{Current: auth.NewBasicCredentials("locker", secret)}
		o := respOptions(s, 0)
		o.StreamingCredentialsProvider = tokens
		var d traceRecorder
		l := newLocker(t, []Node{Redis(o)}, Config{Trace: d.trace()})
		cycle(t, l, "k")

		tokens.Issue("default", secret)
		cycle(t, l, "k")
		tokens.Issue("", secret)
		time.Sleep(2 * lane.IdlePing)
		var told []string
		for _, e := range s.Log("auth") {
			told = append(told, strings.Join(e.Args, " ")+e.Err)
		}
		if want := []string{"default " + secret, secret}; strings.Join(told, ",") != strings.Join(want, ",") {
			t.Errorf("got AUTH arguments %q, want %q", told, want)
		}
		if s.Accepted() != 1 || tokens.Listeners() != 1 {
			t.Errorf("%d connections, %d listeners", s.Accepted(), tokens.Listeners())
		}

		tokens.Issue("locker", "expired-"+secret)
		_, err := l.TryAcquire(t.Context(), "k")
		if err == nil {
			_, err = l.TryAcquire(t.Context(), "k2")
		}
		if err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
			t.Errorf("with expired credentials: got %v, want WRONGPASS", err)
		}
		tokens.Issue("locker", secret)
		time.Sleep(time.Second)
		cycle(t, l, "k3")
		l.Close(t.Context())
		synctest.Wait()
		if tokens.Listeners() != 0 {
			t.Errorf("got %d listeners after Close, want 0", tokens.Listeners())
		}
		if strings.Contains(formatErrorTree(err)+d.text(), secret) {
			t.Error("an error or trace event contains the password")
		}
	})
}

// If the provider returns no credentials, acquiring fails with an error that
// names the provider.
func TestProviderWithoutCredentialsIsReported(t *testing.T) {
	for name, tokens := range map[string]*flighttest.Issuer{
		"error":           {Err: errors.New("no identity is assigned")},
		"nil credentials": {},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				o := respOptions(s, 0)
				o.StreamingCredentialsProvider = tokens
				l := newLocker(t, []Node{Redis(o)}, Config{AllowUnidentified: true})
				_, err := l.TryAcquire(t.Context(), "k")
				if !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), "StreamingCredentialsProvider") || tokens.Err != nil && !strings.Contains(err.Error(), tokens.Err.Error()) {
					t.Errorf("got %v", err)
				}
			})
		})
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

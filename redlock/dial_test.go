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

	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// A URL whose password was not encoded falls apart in the wrong places. No part
// of it is repeated.
func TestDialErrorsShowNothingOfTheURL(t *testing.T) {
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
			l, err := Dial(urls, Config{})
			if err == nil {
				l.Close(t.Context())
				t.Errorf("%q: it was dialled", url)
				continue
			}
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), fmt.Sprintf("URL %d of %d", i+1, len(urls))) {
				t.Errorf("%q: got %v, want ErrInvalid and which URL", url, err)
			}
			if text := printed(err); strings.Contains(text, half) || strings.Contains(text, other) {
				t.Errorf("%q is repeated in %s", url, text)
			}
		}
	}
}

// What a URL may leave out has the same meaning on every machine.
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
		l, err := Dial([]string{url}, Config{})
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		if got := l.lanes[0].Node.String(); got != want {
			t.Errorf("%s is %s, want %s", url, got, want)
		}
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestDialReadsEncodedPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRespServer(t, guarded)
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
		l, err := Dial(urls, patient())
		if err != nil {
			t.Errorf("Dial(%q): %v", urls, err)
			continue
		}
		if len(l.lanes) != 3 {
			t.Errorf("Dial(%q) has %d nodes, want 3", urls, len(l.lanes))
		}
		cycle(t, l, fmt.Sprint("k", i))
		shut(t, l)
	}
}

// Once it has ended, a connection stays so, or its successor would not know
// whom to kill.
func TestConnNeverConnectsAnew(t *testing.T) {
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
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				n := Redis(respOptions(s, 0))
				c := dialConn(t, n, connLimit)
				mustSend(t, c, acquireOp("before", "t", time.Hour))
				end(s)
				for i := range 3 {
					flight := flightOf(acquireOp("after", "t", time.Hour))
					if err := c.Send(t.Context(), flight); err == nil {
						t.Errorf("flight %d after the end went through", i)
					}
					if flight[0].Reply.Vote != quorum.Unknown {
						t.Errorf("flight %d after the end: %s", i, answers(flight))
					}
					// It ends with the first; nothing is the matter with the node any more.
					s.Continue()
					s.Reply("*", "")
				}
				if err := c.Kill(t.Context(), 77); err == nil {
					t.Error("it still kills")
				}
				if err := c.Send(t.Context(), nil); err == nil {
					t.Error("it still answers")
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

func TestKillEndsTheOtherConnectionAndWhatItHasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		for range 2 { // that it is already gone is no error
			if err := c.Kill(t.Context(), old.Peer().ID); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Minute)
		if left := keysOn(s); left != nil {
			t.Errorf("left: %q", left)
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
			t.Errorf("got %v, want the end of the connection", err)
		}
	})
}

// What an application needs of its own client is not the lock's business.
func TestNodeTakesFromItsOptionsOnlyHowToConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		for i, s := range servers {
			o := respOptions(s, i)
			o.PoolSize, o.MinIdleConns, o.PipelinePoolSize = 100, 10, 10
			o.MaxRetries, o.DialerRetries = 10, 10
			o.ReadTimeout, o.WriteTimeout, o.PoolTimeout = time.Nanosecond, time.Nanosecond, time.Nanosecond
			o.ConnMaxLifetime, o.ConnMaxIdleTime = time.Second, time.Second
			o.Limiter = refuser{}
			nodes[i] = Redis(o)
			*o = redis.Options{} // it is the caller's again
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

type refuser struct{}

func (refuser) Allow() error { return errors.New("refused by the application's limiter") }

func (refuser) ReportResult(error) {}

func TestOneConnectionPerNodeWhileOpenNoneAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		time.Sleep(time.Hour) // kept by PINGs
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

func TestNodesNameIsItsAddress(t *testing.T) {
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
		t.Error("Redis(nil) is a node")
	}
}

// The limit is that of each flight, counted from when it was sent.
func TestLimitIsOfEachFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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

// A connection that was idle is still the same node's in either version of the protocol.
func TestPingIsAnsweredInBothVersions(t *testing.T) {
	for _, proto := range []int{2, 3} {
		s := newRespServer(t, respfake.Options{})
		o := respOptions(s, 0)
		o.Protocol = proto
		c := dialConn(t, Redis(o), connLimit)
		if err := c.Send(t.Context(), nil); err != nil {
			t.Errorf("RESP%d: %v", proto, err)
		}
		mustSend(t, c, acquireOp("k", "t", time.Minute))
	}
}

const secret = "s3cret/p?ss#w@rd:%41"

var guarded = respfake.Options{Users: map[string]respfake.User{
	"default": {Password: secret},
	"locker":  {Password: secret},
}}

// A node that refuses the credentials is said to, on the first call; and no
// password is.
func TestRefusedCredentialsAreNamed(t *testing.T) {
	for name, test := range map[string]struct {
		server   respfake.Options
		user     string
		password string
		want     string // "" if it is let in
	}{
		"right":                         {guarded, "", secret, ""},
		"right user":                    {guarded, "locker", secret, ""},
		"none needed":                   {respfake.Options{}, "", "", ""},
		"right, no HELLO":               {respfake.Options{NoHello: true, Users: guarded.Users}, "", secret, ""},
		"right user, no HELLO":          {respfake.Options{NoHello: true, Users: guarded.Users}, "locker", secret, ""},
		"wrong password":                {guarded, "", secret + "x", "WRONGPASS"},
		"wrong password for user":       {guarded, "locker", "x" + secret, "WRONGPASS"},
		"wrong user":                    {guarded, "stranger", secret, "WRONGPASS"},
		"no password":                   {guarded, "", "", "NOAUTH"},
		"no password for user":          {guarded, "locker", "", "NOAUTH"},
		"no password, Redis 6.2":        {respfake.Options{Version: "6.2.14", Users: guarded.Users}, "", "", "NOAUTH"},
		"wrong password, Redis 6.2":     {respfake.Options{Version: "6.2.14", Users: guarded.Users}, "", "x" + secret, "WRONGPASS"},
		"wrong password, no HELLO":      {respfake.Options{NoHello: true, Users: guarded.Users}, "", "x" + secret, "WRONGPASS"},
		"password where none is needed": {respfake.Options{NoHello: true}, "", secret, "without any password"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, test.server)
				o := respOptions(s, 0)
				o.Username, o.Password = test.user, test.password
				var d diary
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
						t.Errorf("later: %v", again)
					}
					if n := asked(s, "set", "get", "eval", "evalsha"); n > 0 {
						t.Errorf("%d commands went to a node that had not let us in", n)
					}
					// Once a pause, each on a connection of its own that is gone.
					if n := s.Accepted(); n > 12 || s.Conns() > 1 {
						t.Errorf("%d connections in a second, %d at once", n, s.Conns())
					}
					if text := printed(err) + printed(again); test.password != "" && strings.Contains(text, test.password) {
						t.Errorf("the password is in:\n%s", text)
					}
				}
				l.Close(t.Context())
				synctest.Wait()
				if text := d.text(); test.password != "" && strings.Contains(text, test.password) {
					t.Errorf("the password is in what was traced:\n%s", text)
				}
				if s.Conns() != 0 {
					t.Errorf("%d connections after Close", s.Conns())
				}
			})
		})
	}
}

// Three of five nodes refuse the password.
func TestMajorityThatRefusesThePasswordIsNamedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var servers []*respfake.Server
		var nodes []Node
		for i := range 5 {
			s := newRespServer(t, guarded)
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
			t.Errorf("the first attempt: %v", err)
		}
		_, err = l.Acquire(ctx, "k")
		var failure *AttemptError
		if !errors.As(err, &failure) || strings.Count(err.Error(), "WRONGPASS") != 3 || strings.Contains(printed(err), secret) {
			t.Fatalf("got %v", err)
		}
		// It backs off, by 125 ms on average.
		if failure.Attempts > 100 {
			t.Errorf("%d attempts in 5 s", failure.Attempts)
		}
		synctest.Wait()
		if left := leftOn(servers); left != nil {
			t.Errorf("left: %v", left)
		}
	})
}

// Each node's own trouble is told, and the clean-up does not hide it.
func TestErrorNamesEveryNodesTrouble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 5, respfake.Options{})
		servers[1] = newRespServer(t, guarded)
		nodes[1] = Redis(respOptions(servers[1], 1))
		l := newLocker(t, nodes, Config{})
		synctest.Wait()
		servers[3].Do(0, func(tx *respfake.Tx) { tx.Set("k", "somebody-else", respfake.SetOptions{}) })
		servers[4].Refuse(true)
		servers[4].Cut()
		time.Sleep(2 * lane.IdlePing) // it has noticed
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
			if listed := v.Err != errNotAwaited; v.Err != nil && strings.Contains(err.Error(), v.Err.Error()) != listed {
				t.Errorf("got %v, want node %d listed: %t", err, i+1, listed)
			}
		}
		if strings.Contains(printed(err), "somebody-else") {
			t.Errorf("a token is in %v", err)
		}
	})
}

// Tokens prove ownership: they are in no error and no trace.
func TestTokensAreNotPrinted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, nodes := respNodes(t, 3, respfake.Options{})
		var d, rivals diary
		l := newLocker(t, nodes, Config{TTL: time.Second, Trace: d.trace()})
		rival := newLocker(t, nodes, Config{TTL: time.Second, Trace: rivals.trace()})
		lease := acquire(t, l, "k")
		synctest.Wait()
		text := fmt.Sprintf("%v %+v %#v", lease.Token(), lease.Token(), lease.Token())
		_, err := rival.TryAcquire(t.Context(), "k")
		text += printed(err)
		seen, err := rival.Inspect(t.Context(), "k")
		text += fmt.Sprintf("%+v %#v %v", seen, seen, err)
		for _, s := range servers {
			s.Do(0, func(tx *respfake.Tx) { tx.Set("k", "the-token-of-somebody-else", respfake.SetOptions{}) })
		}
		text += printed(lease.Extend(t.Context(), time.Second)) + printed(lease.Release(t.Context()))
		text += d.text() + rivals.text()
		for _, token := range []string{string(lease.Token()), "the-token-of-somebody-else"} {
			if strings.Contains(text, token) {
				t.Errorf("%s is in:\n%s", token, text)
			}
			if digest := Token(token).Digest(); !strings.Contains(text, digest) {
				t.Errorf("the digest %s is not told: the test shows nothing", digest)
			}
		}
	})
}

// issuer hands out tokens, and tells everybody about new ones.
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

// A token that is replaced goes to the node ahead of the next request, and at the latest
// with the next PING; the connection stays. With a wrong one it ends.
func TestNewTokenIsToldOnTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRespServer(t, guarded)
		tokens := &issuer{now: auth.NewBasicCredentials("locker", secret)}
		o := respOptions(s, 0)
		o.StreamingCredentialsProvider = tokens
		var d diary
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
			t.Errorf("the node was told %q, want %q", told, want)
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
			t.Errorf("with an expired token: %v", err)
		}
		tokens.issue("locker", secret)
		time.Sleep(time.Second)
		cycle(t, l, "k3")
		l.Close(t.Context())
		synctest.Wait()
		if tokens.count() != 0 {
			t.Errorf("%d listeners are left", tokens.count())
		}
		if strings.Contains(printed(err)+d.text(), secret) {
			t.Error("a token is printed")
		}
	})
}

// A provider that has no credentials is named, and nothing is locked without them.
func TestProviderWithoutCredentialsIsNamed(t *testing.T) {
	for name, tokens := range map[string]*issuer{
		"an error": {err: errors.New("no identity is assigned")},
		"nothing":  {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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

// A server that has forgotten the old password takes the new one on the connection that
// there is.
func TestServerIsToldNewTokens(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.do(t, "acl", "setuser", "locker", "on", ">first", "~*", "+@all")
	tokens := &issuer{now: auth.NewBasicCredentials("locker", "first")}
	s.options.StreamingCredentialsProvider = tokens
	c := dialConn(t, s.node(), hang)
	s.do(t, "acl", "setuser", "locker", "resetpass", ">second")
	tokens.issue("locker", "second")
	if got := answers(mustSend(t, c, acquireOp("k", "t", time.Minute))); got != "granted" {
		t.Error(got)
	}
	s.do(t, "acl", "setuser", "locker", "resetpass", ">third")
	tokens.issue("locker", "wrong")
	if err := c.Send(context.Background(), nil); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("got %v", err)
	}
}

// Whatever the handshake runs into, there is no connection then, and the reason
// is told: above all, no key is set in another database than the right one.
func TestFailedHandshakeIsNoConnection(t *testing.T) {
	own := errors.New("the user's own")
	for name, test := range map[string]struct {
		server respfake.Options
		client func(o *redis.Options)
		want   string
	}{
		"password":            {guarded, func(o *redis.Options) { o.Password = "wrong" }, "WRONGPASS"},
		"no password":         {guarded, func(o *redis.Options) {}, "NOAUTH"},
		"database":            {respfake.Options{}, func(o *redis.Options) { o.DB = 99 }, "DB index is out of range"},
		"database of cluster": {respfake.Options{Cluster: true}, func(o *redis.Options) { o.DB = 3 }, "SELECT is not allowed"},
		"name":                {respfake.Options{}, func(o *redis.Options) { o.ClientName = "a b" }, "Client names cannot contain spaces"},
		"OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(context.Context, *redis.Conn) error { return own }
		}, own.Error()},
		"reply in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(ctx context.Context, c *redis.Conn) error { return c.Incr(ctx, "list").Err() }
		}, "WRONGTYPE"},
		"wrapped in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(context.Context, *redis.Conn) error { return fmt.Errorf("the user's words: %w", own) }
		}, "the user's words: " + own.Error()},
		"deadline in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(context.Context, *redis.Conn) error { return context.DeadlineExceeded }
		}, context.DeadlineExceeded.Error()},
		"password, no HELLO": {respfake.Options{NoHello: true, Users: guarded.Users}, func(o *redis.Options) { o.Password = "wrong" }, "WRONGPASS"},
		"nothing in OnConnect": {respfake.Options{}, func(o *redis.Options) {
			o.OnConnect = func(ctx context.Context, c *redis.Conn) error { return c.Get(ctx, "nothing").Err() }
		}, redis.Nil.Error()},
		"dialer": {respfake.Options{}, func(o *redis.Options) {
			o.Dialer = func(context.Context, string, string) (net.Conn, error) { return nil, own }
		}, own.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
						t.Errorf("got %v, want an error that says %q", err, test.want)
					}
					if errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%v passes for the end of the caller's context", err)
					}
				}
				synctest.Wait()
				if s.Conns() != 0 {
					t.Errorf("%d connections are left", s.Conns())
				}
				for _, unidentified := range []bool{false, true} {
					l := newLocker(t, []Node{Redis(o)}, Config{AllowUnidentified: unidentified})
					_, err := l.TryAcquire(t.Context(), "k")
					if !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "permit INFO") {
						t.Errorf("AllowUnidentified %v: got %v, want ErrNoQuorum and %q", unidentified, err, test.want)
					}
				}
				if n := asked(s, "set", "eval", "evalsha"); n != 0 {
					t.Errorf("%d locks were tried", n)
				}
			})
		})
	}
}

// OnConnect may set up what everything else on the connection rests on.
func TestUsersOnConnectRunsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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

// Whom a connection has reached is told where it may be asked, and where it may
// not it works all the same.
func TestPeerIsWhoAnswers(t *testing.T) {
	for name, test := range map[string]struct {
		deny      []string
		id, runID bool
	}{
		"all may be asked": {nil, true, true},
		"no INFO":          {[]string{"info"}, true, false},
		"no CLIENT ID":     {[]string{"client|id"}, false, true},
		"no CLIENT":        {[]string{"client"}, false, true},
		"nothing":          {[]string{"info", "client"}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{Users: map[string]respfake.User{"default": {Deny: test.deny}}})
				n := Redis(respOptions(s, 0))
				first, second := dialConn(t, n, connLimit), dialConn(t, n, connLimit)
				for i, c := range []Conn{first, second} {
					p := c.Peer()
					if (p.ID == int64(i+1)) != test.id || (p.ID == 0) == test.id || (p.RunID != "") != test.runID {
						t.Errorf("connection %d: %+v", i+1, p)
					}
					if got := answers(mustSend(t, c, acquireOp(fmt.Sprint(i), "t", time.Minute))); got != "granted" {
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

// A node that is not there yet, or never answers, does not hold up Close.
func TestCloseDoesNotWaitForAHandshake(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server){
		"blackhole": func(s *respfake.Server) { s.Blackhole(true) },
		"hung":      func(s *respfake.Server) { s.Hang() },
		"slow":      func(s *respfake.Server) { s.Lag(300 * time.Millisecond) },
		"muted":     func(s *respfake.Server) { s.Mute(1, "info") },
	} {
		for _, wait := range []time.Duration{0, 100 * time.Millisecond, 450 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " after ", wait), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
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

// Connecting takes no longer than DialTimeout, a second if nothing else is said.
func TestConnectingEndsInTime(t *testing.T) {
	for name, fault := range map[string]func(s *respfake.Server){
		"blackhole":   func(s *respfake.Server) { s.Blackhole(true) },
		"hung":        func(s *respfake.Server) { s.Hang() },
		"each slow":   func(s *respfake.Server) { s.Lag(400 * time.Millisecond) },
		"no HELLO":    func(s *respfake.Server) { s.Mute(1, "hello") },
		"no identity": func(s *respfake.Server) { s.Mute(1, "info") },
	} {
		for timeout, want := range map[time.Duration]time.Duration{0: redisnode.DialTimeout, 300 * time.Millisecond: 300 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " ", timeout), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newRespServer(t, respfake.Options{})
					fault(s)
					o := respOptions(s, 0)
					o.DialTimeout = timeout
					start := time.Now()
					_, err := Redis(o).Connect(t.Context(), connLimit)
					// The socket has the same deadline; either may be the first to say so.
					if took := time.Since(start); err == nil || took != want ||
						!strings.Contains(err.Error(), fmt.Sprint("within ", want)) && !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Errorf("after %v: %v", took, err)
					}
					if errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%v passes for the end of the caller's context", err)
					}
					s.Continue()
					time.Sleep(2 * time.Second)
					if s.Conns() != 0 {
						t.Errorf("%d connections are left", s.Conns())
					}
				})
			})
		}
	}
}

// restricted lets only bob and carol lock anything, the one without a password.
var restricted = respfake.Options{Users: map[string]respfake.User{
	"default": {Deny: []string{"set"}},
	"bob":     {},
	"carol":   {Password: secret},
}}

// trials of the options that a node takes over: with the option the connection is as
// the trial wants it, and without it is not.
var trials = map[string]struct {
	server respfake.Options
	set    func(o *redis.Options)
	wanted func(s *respfake.Server, c Conn, network, addr string) bool
}{
	"Network": {set: func(o *redis.Options) { o.Network = "tcp4" }, wanted: func(_ *respfake.Server, _ Conn, network, _ string) bool { return network == "tcp4" }},
	"Addr":    {set: func(o *redis.Options) { o.Addr = "127.0.0.1:7777" }, wanted: func(_ *respfake.Server, _ Conn, _, addr string) bool { return addr == "127.0.0.1:7777" }},

	"Username": {restricted, func(o *redis.Options) { o.Username, o.Password = "carol", secret }, maySet},
	"AuthEmptyPassword": {restricted, func(o *redis.Options) {
		o.Username = "bob"
		switchOn("AuthEmptyPassword")(o)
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
	"DisableIdentity":  {set: switchOn("DisableIdentity"), wanted: notSent("client|setinfo")},
	"DisableIndentity": {set: switchOn("DisableIndentity"), wanted: notSent("client|setinfo")},
}

// triedElsewhere are options with tests of their own.
var triedElsewhere = map[string]func(t *testing.T){
	"Dialer":      TestUsersOnConnectRunsFirst, // like every other test on a server in memory
	"DialTimeout": TestConnectingEndsInTime,
	"TLSConfig":   TestUnknownCertificateIsRefusedAndNamed,
}

// switchOn sets an option that not every version of go-redis has, or wants to be used.
func switchOn(name string) func(o *redis.Options) {
	return func(o *redis.Options) {
		if f := reflect.ValueOf(o).Elem().FieldByName(name); f.IsValid() {
			f.SetBool(true)
		}
	}
}

func maySet(_ *respfake.Server, c Conn, _, _ string) bool {
	flight := flightOf(acquireOp("k", "t", connLimit))
	c.Send(context.Background(), flight)
	return answers(flight) == "granted"
}

func sent(command, text string) func(*respfake.Server, Conn, string, string) bool {
	return func(s *respfake.Server, _ Conn, _, _ string) bool {
		return slices.ContainsFunc(s.Log(command), func(e respfake.Entry) bool { return strings.Contains(strings.Join(e.Args, " "), text) })
	}
}

func notSent(command string) func(*respfake.Server, Conn, string, string) bool {
	return func(s *respfake.Server, _ Conn, _, _ string) bool { return len(s.Log(command)) == 0 }
}

// A field that go-redis gets has to be tried, and listed, before a node has it or does
// without it.
func TestEveryOptionOfGoRedisIsKnown(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[redis.Options]()) {
		takes, known := redisnode.Taken[f.Name]
		_, tried := trials[f.Name]
		switch {
		case !f.IsExported():
		case !known:
			t.Errorf("redis.Options.%s is not known: try it, and say in options.go whether a node takes it over", f.Name)
		case takes && !tried && triedElsewhere[f.Name] == nil:
			t.Errorf("redis.Options.%s is taken over, and not tried", f.Name)
		}
	}
}

func TestOptionsDoWhatTheySay(t *testing.T) {
	for name, trial := range trials {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
						t.Skip("this version of go-redis does not have it")
					}
					if !with {
						field.SetZero()
					}
					c, err := Redis(o).Connect(t.Context(), connLimit)
					if err != nil && with {
						t.Fatal(err)
					}
					if got := err == nil && trial.wanted(s, c, network, addr); got != with {
						t.Errorf("set: %v, and its effect is there: %v", with, got)
					}
					if err == nil {
						c.Close()
					}
				}
			})
		})
	}
}

// What an application sets for its own commands changes nothing here, whatever it is.
func TestOtherOptionsAreTheApplications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		o.Limiter = refuser{}
		l := newLocker(t, []Node{Redis(o)}, Config{})
		cycle(t, l, "k")
		if s.Accepted() != 1 || s.Conns() != 1 {
			t.Errorf("%d connections were made, %d are open", s.Accepted(), s.Conns())
		}
	})
}

package redlock

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/internal/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// kindsOfServer are the ways to a real server that the lock must know.
var kindsOfServer = map[string]func(t testing.TB) *realServer{
	"TCP": func(t testing.TB) *realServer { return startServer(t, redisproc.Options{}) },
	"IPv6": func(t testing.TB) *realServer {
		if _, ok := freePort(t, "::1"); !ok {
			t.Skip("this machine has no IPv6")
		}
		s := startServer(t, redisproc.Options{Args: []string{"--bind", "127.0.0.1", "::1"}})
		_, port, _ := net.SplitHostPort(s.Addr())
		s.options.Addr = net.JoinHostPort("::1", port)
		return s
	},
	"Unix socket": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{UnixSocket: true})
		s.options.Addr = s.Socket()
		return s
	},
	"RESP3": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{})
		s.options.Protocol = 3
		return s
	},
	"database 3": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{})
		s.options.DB = 3
		return s
	},
	"password": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{})
		s.options.Password = secret
		s.do(t, "config", "set", "requirepass", secret) // the admin is in already
		return s
	},
	"ACL user": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{})
		s.permit(t, slices.Concat(needed, useful)...)
		return s
	},
	"ACL user, only what is needed": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{})
		s.permit(t, needed...)
		return s
	},
	"TLS":     startTLSServer,
	"cluster": startClusterMember,
}

func TestLockWorksOnEveryKindOfServer(t *testing.T) {
	for name, start := range kindsOfServer {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lockWorks(t, start(t))
		})
	}
	t.Run("mixed", func(t *testing.T) {
		t.Parallel()
		var servers []*realServer
		for _, kind := range []string{"TCP", "Unix socket", "ACL user", "TLS", "cluster"} {
			servers = append(servers, kindsOfServer[kind](t))
		}
		lockWorks(t, servers...)
	})
}

// lockWorks runs everything a lock does on the servers, one node each.
func lockWorks(t *testing.T, servers ...*realServer) {
	t.Helper()
	var nodes []Node
	for _, s := range servers {
		nodes = append(nodes, s.node())
	}
	renewed := make(chan error, 100)
	cfg := patient()
	cfg.Trace = &Trace{Extended: func(e ExtendEvent) {
		if e.Renewal {
			renewed <- e.Err
		}
	}}
	l, rival := onServers(t, nodes, patient()), onServers(t, nodes, patient())
	cfg.TTL, cfg.NodeTimeout = 4*time.Second, time.Second
	renewing := onServers(t, nodes, cfg)
	for _, key := range []string{"k", "{a}b", unusualKeys[3], "a\r\nb"} {
		wholeCycle(t, l, rival, key)
	}
	// More than a flight of one key, of all kinds.
	var wg sync.WaitGroup
	for w := range 32 {
		wg.Go(func() { wholeCycle(t, l, rival, fmt.Sprint("k", w)) })
	}
	wg.Wait()

	lease, err := renewing.TryAcquire(context.Background(), "renewed")
	if err != nil {
		t.Fatal(err)
	}
	lease.KeepAlive()
	select {
	case err := <-renewed:
		if err != nil {
			t.Errorf("renewal: %v", err)
		}
	case <-time.After(hang):
		t.Fatal("no renewal")
	}
	for i, s := range servers {
		eventually(t, fmt.Sprintf("connections of three lockers to node %d", i+1), 3, func() int { return s.conns(t) })
	}
	if err := lease.Release(context.Background()); err != nil {
		t.Errorf("release: %v", err)
	}
	for _, l := range []*Locker{l, rival, renewing} {
		shut(t, l)
	}
	for i, s := range servers {
		if left := s.keys(t); len(left) > 0 {
			t.Errorf("left on node %d: %q", i+1, left)
		}
		eventually(t, fmt.Sprintf("connections to node %d after Close", i+1), 0, func() int { return s.conns(t) })
	}
}

// startClusterMember starts the only member of a cluster.
func startClusterMember(t testing.TB) *realServer {
	s := startServer(t, inCluster(t))
	slots := []any{"cluster", "addslots"}
	for slot := range 16384 {
		slots = append(slots, slot)
	}
	s.do(t, slots...)
	eventually(t, "the cluster is up", true, func() bool {
		info, _ := s.do(t, "cluster", "info").(string)
		return strings.Contains(info, "cluster_state:ok")
	})
	return s
}

// With two of five nodes dead or stopped everything succeeds.
func TestTwoOfFiveServersAreNotNeeded(t *testing.T) {
	for name, fault := range map[string]struct {
		begin func(s *realServer) error
		end   func(s *realServer, ctx context.Context) error
	}{
		"killed": {
			func(s *realServer) error { return s.Kill() },
			func(s *realServer, ctx context.Context) error { return s.Restart(ctx, redisproc.Wipe) },
		},
		"stopped": {
			func(s *realServer) error { return s.Stop() },
			func(s *realServer, ctx context.Context) error { return s.Cont() },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers, nodes := startServers(t, 5)
			l := onServers(t, nodes, patient())
			run := func(cycles int) {
				var wg sync.WaitGroup
				for w := range 32 {
					wg.Go(func() {
						for range cycles {
							cycle(t, l, fmt.Sprint("k", w))
						}
					})
				}
				wg.Wait()
			}
			run(10)
			for _, s := range servers[:2] {
				if err := fault.begin(s); err != nil {
					t.Fatal(err)
				}
			}
			run(40)
			ctx, cancel := context.WithTimeout(context.Background(), hang)
			defer cancel()
			for _, s := range servers[:2] {
				if err := fault.end(s, ctx); err != nil {
					t.Fatal(err)
				}
			}
			shut(t, l)
			for i, s := range servers {
				if left := s.keys(t); len(left) > 0 {
					t.Errorf("left on node %d: %q", i+1, left)
				}
			}
		})
	}
}

// Close ends every goroutine that the Locker, or go-redis for it, has started.
func TestNoGoroutineIsLeftAfterClose(t *testing.T) {
	servers, nodes := startServers(t, 5)
	if err := servers[4].Kill(); err != nil {
		t.Fatal(err)
	}
	before := ourGoroutines()
	for range 3 {
		l := onServers(t, nodes, patient())
		var wg sync.WaitGroup
		for w := range 32 {
			wg.Go(func() {
				// Whether it succeeds is not what is tested here.
				l.Do(context.Background(), fmt.Sprint(w), func(context.Context, *Lease) error { return nil })
			})
		}
		if lease, err := l.TryAcquire(context.Background(), "held"); err == nil {
			lease.KeepAlive()
		}
		servers[0].do(t, "client", "kill", "type", "normal") // connections end in many ways
		wg.Wait()
		if ourGoroutines() <= before {
			t.Error("no goroutine while it works: the test shows nothing")
		}
		shut(t, l)
		// What a goroutine does after the last thing that Close waits for is to end.
		eventually(t, "no goroutine is left", true, func() bool { return ourGoroutines() <= before })
	}
}

// ourGoroutines counts the goroutines of this module and of go-redis that are
// no test's.
func ourGoroutines() (count int) {
	stacks := make([]byte, 1<<20)
	for len(stacks) == cap(stacks) {
		stacks = make([]byte, 2*cap(stacks))
		stacks = stacks[:runtime.Stack(stacks, true)]
	}
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		if strings.Contains(stack, "testing.tRunner") || strings.Contains(stack, "redisproc.") {
			continue
		}
		if strings.Contains(stack, "quorumlock") || strings.Contains(stack, "go-redis") {
			count++
		}
	}
	return count
}

// startTLSServer starts a server that speaks TLS, with a certificate of an
// authority that only this test knows.
func startTLSServer(t testing.TB) *realServer {
	dir := t.TempDir()
	authority, authorityKey := certificate(t, dir, "ca", nil, nil)
	certificate(t, dir, "server", authority, authorityKey)
	port, ok := freePort(t, "127.0.0.1")
	if !ok {
		t.Fatal("no free port")
	}
	s := startServer(t, redisproc.Options{Args: []string{
		"--tls-port", port, "--tls-auth-clients", "no",
		"--tls-cert-file", filepath.Join(dir, "server.crt"), "--tls-key-file", filepath.Join(dir, "server.key"),
		"--tls-ca-cert-file", filepath.Join(dir, "ca.crt"),
	}})
	known := x509.NewCertPool()
	known.AddCert(authority)
	s.options.Addr = net.JoinHostPort("127.0.0.1", port)
	s.options.TLSConfig = &tls.Config{RootCAs: known, MinVersion: tls.VersionTLS12}
	return s
}

// certificate writes a key and a certificate for 127.0.0.1 into dir. Without a
// signer it is an authority's.
func certificate(t testing.TB, dir, name string, signer *x509.Certificate, signerKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()),
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().Add(24 * time.Hour),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	if signer == nil {
		template.IsCA, template.BasicConstraintsValid = true, true
		template.KeyUsage |= x509.KeyUsageCertSign
		signer, signerKey = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, signer, &key.PublicKey, signerKey)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for file, block := range map[string]*pem.Block{
		name + ".crt": {Type: "CERTIFICATE", Bytes: der},
		name + ".key": {Type: "PRIVATE KEY", Bytes: keyDER},
	} {
		if err := os.WriteFile(filepath.Join(dir, file), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

func TestUnknownCertificateIsRefusedAndNamed(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t)
	s.options.TLSConfig.RootCAs = x509.NewCertPool()
	_, err := onServers(t, []Node{s.node()}, patient()).TryAcquire(context.Background(), "k")
	if err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("got %v, want an error that names the certificate", err)
	}
	s.options.TLSConfig = nil // speaks plainly to a port that wants TLS
	if l, err := onServers(t, []Node{s.node()}, patient()).TryAcquire(context.Background(), "k"); err == nil {
		t.Errorf("got the lease %v", l.Key())
	}
	l, err := Dial([]string{"rediss://" + s.options.Addr + "?skip_verify=true"}, patient())
	if err != nil {
		t.Fatal(err)
	}
	defer shut(t, l)
	cycle(t, l, "k")
}

func TestTLSMismatchSuggestsScheme(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t)
	for url, want := range map[string]string{
		"redis://" + s.options.Addr: "use rediss://",
		"rediss://" + s.Addr():      "use redis://",
	} {
		l, err := Dial([]string{url}, patient())
		if err != nil {
			t.Fatal(err)
		}
		defer shut(t, l)
		if _, err := l.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
}

// needed is every command that a node's user must be permitted, and forFences what
// else with fences. useful makes connections that end take less traffic with it,
// or lets the node vote without Config.AllowUnidentified. Where INFO is not
// permitted, ping is needed in its place.
var (
	needed    = []string{"+set", "+get", "+mget", "+pttl", "+pexpire", "+del", "+eval", "+evalsha"}
	forFences = []string{"+time", "+exists"}
	useful    = []string{"+info", "+client|id", "+client|kill"}
	ping      = "+ping"
)

// permit makes the user of the lock one who may run these commands on the keys
// of the lock and nothing else. The rest is denied to everybody but the admin,
// who is in already.
func (s *realServer) permit(t testing.TB, commands ...string) {
	t.Helper()
	s.options.Username, s.options.Password = "locker", "pw"
	args := []any{"acl", "setuser", "locker", "reset", "on", ">pw", "~*"}
	for _, c := range commands {
		args = append(args, c)
	}
	s.do(t, args...)
	s.do(t, "config", "set", "requirepass", "nobody-knows")
}

// Of the commands that the documentation lists none can be left out.
func TestEveryNeededCommandIsNeeded(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	eachIsNeeded(t, needed, func(t *testing.T, commands []string) []error { return missing(t, s, commands) })
}

// With fences two more are needed, and no fewer of the others.
func TestFencesNeedTheirCommands(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	eachIsNeeded(t, slices.Concat(needed, forFences), func(t *testing.T, commands []string) []error {
		return append(missing(t, s, commands), missingFences(t, s, commands)...)
	})
}

// eachIsNeeded checks that nothing is missing with the commands, with what is
// useful and without, and something without any one of them.
func eachIsNeeded(t *testing.T, commands []string, missing func(t *testing.T, commands []string) []error) {
	t.Helper()
	all := slices.Concat(commands, useful)
	if missed := missing(t, all); missed != nil {
		t.Errorf("more is needed: %v", missed)
	}
	if missed := missing(t, append(slices.Clone(commands), ping)); missed != nil {
		t.Errorf("more is needed without what is useful: %v", missed)
	}
	for _, command := range commands {
		without := slices.DeleteFunc(slices.Clone(all), func(c string) bool { return c == command })
		missed := missing(t, without)
		name := strings.TrimPrefix(command, "+")
		if !slices.ContainsFunc(missed, saysSo) {
			t.Errorf("%s can be left out, or its lack is not told: %v", name, missed)
		}
	}
	for _, command := range useful {
		without := append(slices.DeleteFunc(slices.Clone(all), func(c string) bool { return c == command }), ping)
		if missed := missing(t, without); missed != nil {
			t.Errorf("without %s: %v", command, missed)
		}
	}
	if missed := missing(t, commands); !slices.ContainsFunc(missed, saysSo) {
		t.Errorf("without INFO and PING: %v", missed)
	}
}

// Two options of a node need a command more each. Where that is denied there is no
// connection, and the reason is told.
func TestOptionsNeedTheirCommands(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	for command, set := range map[string]func(o *redis.Options){
		"+select":         func(o *redis.Options) { o.DB = 3 },
		"+client|setname": func(o *redis.Options) { o.ClientName = "me" },
	} {
		for _, others := range [][]string{append(slices.Clone(needed), ping), slices.Concat(needed, useful)} {
			s.options = redis.Options{Addr: s.Addr()}
			set(&s.options)
			if missed := missing(t, s, others); len(missed) != 1 || !saysSo(missed[0]) {
				t.Errorf("%s can be left out, or its lack is not told at once: %v", command, missed)
			}
			if missed := missing(t, s, append(slices.Clone(others), command)); missed != nil {
				t.Errorf("more is needed than %s: %v", command, missed)
			}
		}
	}
}

// saysSo reports whether err is about permissions, in the words of a version or
// another for commands and for scripts.
func saysSo(err error) bool {
	return slices.ContainsFunc([]string{"NOPERM", "ACL failure in script", "can't run this command"}, func(words string) bool {
		return strings.Contains(err.Error(), words)
	})
}

// missing does everything a connection can do as a user who may run these
// commands, and returns what did not work.
func missing(t *testing.T, s *realServer, commands []string) (missed []error) {
	t.Helper()
	s.permit(t, commands...)
	ctx, cancel := context.WithTimeout(context.Background(), hang)
	defer cancel()
	old, err := s.node().Connect(ctx, hang)
	if err != nil {
		return []error{err}
	}
	defer old.Close()
	c, err := s.node().Connect(ctx, hang)
	if err != nil {
		return []error{err}
	}
	defer c.Close()
	may := func(command string) bool { return slices.Contains(commands, command) }
	if p := c.Peer(); (p.ID != 0) != may("+client|id") || (p.RunID != "") != may("+info") {
		t.Errorf("with %v the peer is %+v", commands, p)
	}
	if old.Peer().ID != 0 {
		if err := c.Kill(ctx, old.Peer().ID); (err == nil) != may("+client|kill") || err != nil && !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("with %v: kill: %v", commands, err)
		}
	}
	s.do(t, "flushall")
	for range 2 {
		s.do(t, "script", "flush")
		for _, flight := range [][]*Op{
			nil,
			flightOf(acquireOp("a", "t", time.Minute), acquireOp("b", "t", time.Minute)),
			flightOf(extendOp("a", "t", time.Hour), extendOp("b", "t", time.Hour), inspectOp("a")),
			flightOf(extendOp("a", "t", time.Hour), releaseOp("a", "t"), releaseOp("b", "t")),
		} {
			if err := c.Send(ctx, flight); err != nil {
				missed = append(missed, fmt.Errorf("flight: %w", err))
			}
			for _, op := range flight {
				if op.Reply.Vote != quorum.Granted {
					missed = append(missed, fmt.Errorf("%v: %v: %w", op.Kind, op.Reply.Vote, op.Reply.Err))
				}
			}
		}
	}
	return missed
}

// A key that the node refuses to this user is the answer for that key, not for
// those of other callers that travel with it. Redis checks all the keys of a
// script against the user's patterns before it runs it.
func TestAKeyThatIsNotPermittedDoesNotSpoilOthers(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.permit(t, slices.Concat(needed, useful, []string{"resetkeys", "~ours:*"})...)
	c := dialConn(t, s.node(), hang)
	for _, scripted := range []string{"unknown", "known"} { // to the node
		s.do(t, "set", "theirs", "t")
		for _, step := range []struct {
			what   string
			flight []*Op
			one    string // what one of ours is answered
		}{
			{"acquire", mustSend(t, c, acquireOp("ours:1", "t", time.Minute), acquireOp("theirs", "t", time.Minute), acquireOp("ours:2", "t", time.Minute)), "granted"},
			{"extend", mustSend(t, c, extendOp("ours:1", "t", time.Hour), extendOp("theirs", "t", time.Hour), extendOp("ours:2", "t", time.Hour)), "granted"},
			{"inspect", mustSend(t, c, inspectOp("ours:1"), inspectOp("theirs"), inspectOp("ours:2")), "granted(t)"},
			{"release", mustSend(t, c, releaseOp("ours:1", "t"), releaseOp("theirs", "t"), releaseOp("ours:2", "t")), "granted"},
		} {
			for i, op := range step.flight {
				got := answers(flightOf(*op))
				if theirs := i == 1; !theirs && got != step.one || theirs && !strings.Contains(got, "NOPERM") {
					t.Errorf("scripts %s: %s of %q: %s", scripted, step.what, op.Key, got)
				}
			}
		}
		if left := s.keys(t); !slices.Equal(left, []string{"theirs"}) {
			t.Errorf("scripts %s: the server holds %q", scripted, left)
		}
	}
}

// missingFences does what there is to do with fences as a user who may run these
// commands, and returns what did not work.
func missingFences(t *testing.T, s *realServer, commands []string) (missed []error) {
	t.Helper()
	s.permit(t, commands...)
	s.do(t, "flushall")
	s.do(t, "script", "flush")
	c, err := s.node().Connect(context.Background(), hang)
	if err != nil {
		return []error{err}
	}
	defer c.Close()
	now := micros()
	for _, op := range []Op{
		fencedOp(acquireOp("f", "t", time.Minute), now), stampOp("f", "t", now+1), fencedOp(extendOp("f", "t", time.Hour), 0), releaseOp("f", "t"),
		fencedOp(acquireOp("f", "t", time.Minute), now),
	} {
		if got := mustSend(t, c, op)[0].Reply; got.Vote != quorum.Granted {
			missed = append(missed, fmt.Errorf("%v with a fence: %v: %w", op.Kind, got.Vote, got.Err))
		}
	}
	return missed
}

// A member of a cluster says how many nodes that has only to a user who may ask.
func TestClusterMemberIsAVoterIfItMaySaySo(t *testing.T) {
	t.Parallel()
	s := startClusterMember(t)
	all := slices.Concat(needed, useful)
	s.permit(t, all...)
	l := onServers(t, []Node{s.node()}, Config{})
	if _, err := l.TryAcquire(context.Background(), "k"); !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), "CLUSTER INFO") {
		t.Errorf("without +cluster|info: %v", err)
	}
	cycle(t, onServers(t, []Node{s.node()}, patient()), "k") // allows it
	s.permit(t, append(all, "+cluster|info")...)
	cfg := patient()
	cfg.AllowUnidentified = false
	cycle(t, onServers(t, []Node{s.node()}, cfg), "k")
}

// Of a script that was refused as a whole it is known that it has done nothing,
// and nothing is released on its account. So it must be true: here of everything
// that can be brought about on a real server.
func TestRefusedScriptHasDoneNothing(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cluster bool
		begin   func(t *testing.T, s *realServer)
		end     func(t *testing.T, s *realServer)
		want    string
		needs   int // the first version in which it is so
		// extends: they are refused too, not only what needs memory.
		extends bool
	}{
		"replica": {
			begin:   func(t *testing.T, s *realServer) { s.do(t, "replicaof", "127.0.0.1", 1) },
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "READONLY",
			extends: true,
		},
		"replica without its master": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "replica-serve-stale-data", "no")
				s.do(t, "replicaof", "127.0.0.1", 1)
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "MASTERDOWN",
			extends: true,
		},
		"too few replicas": {
			begin:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 1) },
			end:     func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 0) },
			want:    "NOREPLICAS",
			needs:   7,
			extends: true,
		},
		"out of memory": {
			begin: func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 1) },
			end:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 0) },
			want:  "OOM",
		},
		"no snapshots": {
			begin: func(t *testing.T, s *realServer) {
				dir := s.admin.ConfigGet(context.Background(), "dir").Val()["dir"]
				// There is no renaming a file to the name of a directory with something in it.
				if err := os.MkdirAll(filepath.Join(dir, "dump.rdb", "x"), 0o700); err != nil {
					t.Fatal(err)
				}
				s.do(t, "config", "set", "save", "3600 1")
				s.do(t, "bgsave")
				eventually(t, "the snapshot has failed", true, func() bool {
					info, _ := s.do(t, "info", "persistence").(string)
					return strings.Contains(info, "rdb_last_bgsave_status:err")
				})
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "config", "set", "stop-writes-on-bgsave-error", "no") },
			want:    "MISCONF",
			extends: true,
		},
		"another's script": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "lua-time-limit", 1)
				endless := redis.NewClient(&redis.Options{Addr: s.Addr(), MaxRetries: -1, ReadTimeout: hang})
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					endless.Eval(context.Background(), "while true do end", nil)
				}()
				t.Cleanup(func() {
					<-ended
					endless.Close()
				})
				eventually(t, "it is busy", true, func() bool {
					return redis.HasErrorPrefix(s.admin.Ping(context.Background()).Err(), "BUSY")
				})
			},
			end: func(t *testing.T, s *realServer) {
				s.do(t, "script", "kill")
				eventually(t, "it is idle", nil, func() error { return s.admin.Ping(context.Background()).Err() })
			},
			want:    "BUSY",
			extends: true,
		},
		"cluster without slots": { // it holds nothing before
			cluster: true,
			begin:   func(t *testing.T, s *realServer) {},
			end:     func(t *testing.T, s *realServer) {},
			want:    "CLUSTERDOWN",
			extends: true,
		},
		"no permission for keys of this name": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "acl", "setuser", "default", "resetkeys", "~free", "~held", "~own")
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "acl", "setuser", "default", "~*") },
			want:    "NOPERM", // it may be about one of the keys: not for sure
			extends: true,
		},
	} {
		if test.needs > serverVersion(t) {
			continue // scripts go on there
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var o redisproc.Options
			if test.cluster {
				o = inCluster(t)
			}
			s := startServer(t, o)
			ctx, cancel := context.WithTimeout(context.Background(), hang)
			defer cancel()
			c, err := s.node().Connect(ctx, hang)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			now := micros()
			// A connection that has sent everything before, so that scripts are known.
			mustSend(t, c, fencedOp(acquireOp("own", "t", time.Hour), now), stampOp("own", "t", now), fencedOp(extendOp("own", "t", time.Minute), 0))
			mustSend(t, c, fencedOp(acquireOp("held", "other", time.Hour), now))
			before := everything(t, s)

			test.begin(t, s)
			longer := fencedOp(extendOp("own", "t", 100*time.Hour), 0)
			longer.CounterTTL = 100 * time.Hour
			flight := flightOf(
				fencedOp(acquireOp("free", "t", time.Hour), now+7), fencedOp(acquireOp("own", "t", time.Hour), now+7),
				fencedOp(acquireOp("held", "t", time.Hour), now+7), fencedOp(acquireOp("free too", "t", time.Hour), now+7),
				stampOp("own", "t", now+8), longer)
			c.Send(ctx, flight) // go-redis ends the connection after some of these errors
			test.end(t, s)
			for _, op := range flight {
				r := op.Reply
				fails := op.Kind != OpExtend || test.extends
				if got := fmt.Sprint(r.Err); fails && (r.Vote != quorum.Unknown || !strings.Contains(got, test.want)) || !fails && r.Vote != quorum.Granted {
					t.Errorf("%v of %q: %+v, want %s", op.Kind, op.Key, r, test.want)
				}
				if sure := op.Kind == OpAcquire && test.want != "NOPERM"; r.Nothing != sure {
					t.Errorf("%v of %q has done nothing for sure: %v", op.Kind, op.Key, r.Nothing)
				}
			}
			after := everything(t, s)
			for key, was := range before {
				extended := !test.extends && strings.HasPrefix(key, "own")
				if is := after[key]; is == nil || is.value != was.value || is.left > was.left != extended {
					t.Errorf("%q was %+v and is %+v", key, was, is)
				}
			}
			if len(after) != len(before) {
				t.Errorf("%d keys, were %d", len(after), len(before))
			}
		})
	}
}

// stored is what a server stores under a key.
type stored struct {
	value string
	left  time.Duration
}

// everything is all that the server stores.
func everything(t *testing.T, s *realServer) map[string]*stored {
	t.Helper()
	all := map[string]*stored{}
	for _, key := range s.keys(t) {
		value, _ := s.do(t, "get", key).(string)
		left, _ := s.do(t, "pttl", key).(int64)
		all[key] = &stored{value, time.Duration(left) * time.Millisecond}
	}
	return all
}

// A script that fails in the middle has done its work for some of its keys, and
// does not count as one that has done nothing.
func TestScriptThatFailsHalfWayMayHaveDoneSomething(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	// EXISTS is asked only of a counter that is not there, or is no string.
	s.permit(t, slices.Concat(needed, useful, []string{"+time"})...)
	now := micros()
	s.do(t, "set", counterKey("first"), now.String())
	c := dialConn(t, s.node(), hang)
	flight := mustSend(t, c, fencedOp(acquireOp("first", "t", time.Hour), now), fencedOp(acquireOp("second", "t", time.Hour), now))
	if s.do(t, "get", "first") != "t" {
		t.Error("the first is not set: the test shows nothing")
	}
	for _, op := range flight {
		if r := op.Reply; r.Vote != quorum.Unknown || r.Nothing || !saysSo(r.Err) {
			t.Errorf("%q: %+v", op.Key, r)
		}
	}
}

// A server that takes no connection says why and hangs up. That is told, not what became of
// the socket, whether the server was faster or this client.
func TestReasonToHangUpIsTold(t *testing.T) {
	for text, remedy := range map[string]string{
		"ERR max number of clients reached": "CONFIG SET maxclients",
		"DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user.": "protected-mode no",
	} {
		for _, late := range []time.Duration{0, time.Millisecond} {
			for _, password := range []string{"", secret} {
				t.Run(fmt.Sprintf("%.10s, late %v, password %v", text, late, password != ""), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						s := newRespServer(t, respfake.Options{})
						s.TurnAway(text)
						s.Late(late)
						o := respOptions(s, 0)
						o.Password = password
						l := newLocker(t, []Node{Redis(o)}, Config{AllowUnidentified: true})
						if _, err := l.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), text) {
							t.Errorf("got %v", err)
						}
						r := audited(t, l)
						wantFound(t, r, r.Nodes[0].Node, "problem: takes no work from this client: "+text, remedy)
					})
				})
			}
		}
	}
}

// While a script runs for long, a node says nothing of itself. That passes, and is no
// reason to let it vote unidentified.
func TestBusyNodeIsAskedAgain(t *testing.T) {
	for _, unidentified := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newRespServer(t, respfake.Options{})
			s.SetInfo("uptime_in_seconds", "1")
			for _, command := range []string{"info", "client", "set"} {
				s.Reply(command, "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")
			}
			l := newLocker(t, []Node{Redis(respOptions(s, 0))}, Config{AllowUnidentified: unidentified})
			_, err := l.TryAcquire(t.Context(), "k")
			if err == nil || !strings.Contains(err.Error(), "BUSY Redis is busy") || !strings.Contains(err.Error(), "it passes") || strings.Contains(err.Error(), "Unidentified") {
				t.Errorf("got %v", err)
			}
			for _, command := range []string{"info", "client", "set"} {
				s.Reply(command, "")
			}
			time.Sleep(time.Second)
			if _, err := l.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "quarantined") {
				t.Errorf("afterwards: %v, want its quarantine", err)
			}
		})
	}
}

// Every remedy, carried out on a real server, ends what it is for.
func TestRemediesHelp(t *testing.T) {
	t.Parallel()
	admin := func(args ...any) func(t *testing.T, s *realServer) {
		return func(t *testing.T, s *realServer) { s.do(t, args...) }
	}
	for name, test := range map[string]struct {
		args   []string
		ill    func(t *testing.T, s *realServer)
		says   string
		remedy string
		mend   func(t *testing.T, s *realServer)
	}{
		"no password": {
			ill: admin("config", "set", "requirepass", "pw"), says: "NOAUTH", remedy: "give this client the node's password",
			mend: func(_ *testing.T, s *realServer) { s.options.Password = "pw" },
		},
		"wrong password": {
			ill: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "requirepass", "pw")
				s.options.Password = "wrong"
			}, says: "WRONGPASS", remedy: "correct the user or the password",
			mend: func(_ *testing.T, s *realServer) { s.options.Password = "pw" },
		},
		"wrong database": {
			ill: func(_ *testing.T, s *realServer) { s.options.DB = 99 }, says: "DB index", remedy: "have this client use a database that the node has",
			mend: func(t *testing.T, s *realServer) { s.options.DB = 15 },
		},
		"wrong name": {
			ill: func(_ *testing.T, s *realServer) { s.options.ClientName = "a b" }, says: "Client names cannot", remedy: "a ClientName without spaces",
			mend: func(t *testing.T, s *realServer) { s.options.ClientName = "ab" },
		},
		"too many clients": {
			ill: admin("config", "set", "maxclients", 1), says: "ERR max number of clients", remedy: "CONFIG SET maxclients to more",
			mend: admin("config", "set", "maxclients", 100),
		},
		"busy": {
			ill: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "lua-time-limit", 1)
				other := redis.NewClient(&redis.Options{Addr: s.Addr(), ReadTimeout: hang, MaxRetries: -1})
				t.Cleanup(func() { other.Close() })
				go other.Eval(context.Background(), "while true do end", nil)
				eventually(t, "it is busy", true, func() bool { return redis.HasErrorPrefix(s.admin.Ping(context.Background()).Err(), "BUSY") })
			}, says: "BUSY", remedy: "SCRIPT KILL",
			mend: admin("script", "kill"),
		},
		"EVAL renamed": {
			args: []string{"--rename-command", "EVAL", "other"}, says: "run eval", remedy: "it does not know EVAL: take rename-command out of its configuration and restart it",
		},
		"INFO renamed": {
			args: []string{"--rename-command", "INFO", "other"}, says: "does not say what it is", remedy: "it does not know INFO: take rename-command out of its configuration and restart it",
		},
		"EVAL denied": {
			ill: admin("acl", "setuser", "default", "-eval"), says: "run eval", remedy: "ACL SETUSER … +eval",
			mend: admin("acl", "setuser", "default", "+eval"),
		},
		"SELECT denied": {
			ill: func(t *testing.T, s *realServer) {
				s.permit(t, slices.Concat(needed, useful, forFences, []string{ping, "+config"})...)
				s.options.DB = 3
			}, says: "NOPERM", remedy: "ACL SETUSER … +select",
			mend: admin("acl", "setuser", "locker", "+select"),
		},
		"no memory": {
			ill: admin("config", "set", "maxmemory", 1), says: "writes nothing (OOM", remedy: "CONFIG SET maxmemory",
			mend: admin("config", "set", "maxmemory", 0),
		},
		"no replicas": {
			ill: admin("config", "set", "min-replicas-to-write", 1), says: "writes nothing (NOREPLICAS", remedy: "CONFIG SET min-replicas-to-write 0",
			mend: admin("config", "set", "min-replicas-to-write", 0),
		},
		"no snapshots": {
			ill: func(t *testing.T, s *realServer) {
				dir := s.admin.ConfigGet(context.Background(), "dir").Val()["dir"]
				if err := os.MkdirAll(filepath.Join(dir, "dump.rdb", "x"), 0o700); err != nil {
					t.Fatal(err)
				}
				s.do(t, "config", "set", "save", "3600 1")
				s.do(t, "bgsave")
				s.saved(t, "err")
			}, says: "writes nothing (MISCONF", remedy: "writes go on once a BGSAVE has gone well",
			mend: func(t *testing.T, s *realServer) {
				dir := s.admin.ConfigGet(context.Background(), "dir").Val()["dir"]
				if err := os.RemoveAll(filepath.Join(dir, "dump.rdb")); err != nil {
					t.Fatal(err)
				}
				s.do(t, "bgsave")
				s.saved(t, "ok")
			},
		},
		"dead": {
			ill: func(t *testing.T, s *realServer) {
				if err := s.Kill(); err != nil {
					t.Fatal(err)
				}
			}, says: "refused", remedy: "see whether it is up, and listens on this port",
			mend: func(t *testing.T, s *realServer) {
				if err := s.Restart(context.Background(), redisproc.Keep); err != nil {
					t.Fatal(err)
				}
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, redisproc.Options{Args: test.args})
			if test.ill != nil {
				test.ill(t, s)
			}
			cfg := patient()
			cfg.AllowUnidentified = false
			look := func(s *realServer) (*Report, string) {
				r := audited(t, onServers(t, []Node{s.node()}, cfg))
				return r, found(r, r.Nodes[0].Node)
			}
			if _, text := look(s); !strings.Contains(text, test.says) || !strings.Contains(text, test.remedy) {
				t.Errorf("found\n%s\nwant %q and %q", text, test.says, test.remedy)
			}
			if test.mend == nil { // without what was in its configuration
				s = startServer(t, redisproc.Options{})
			} else {
				test.mend(t, s)
			}
			if _, text := look(s); strings.Contains(text, test.says) || strings.Contains(text, test.remedy) {
				t.Errorf("afterwards still\n%s", text)
			}
		})
	}
}

// saved waits until the last snapshot has ended so.
func (s *realServer) saved(t *testing.T, how string) {
	t.Helper()
	eventually(t, "the snapshot", true, func() bool {
		info, _ := s.do(t, "info", "persistence").(string)
		return strings.Contains(info, "rdb_last_bgsave_status:"+how) && strings.Contains(info, "rdb_bgsave_in_progress:0")
	})
}

// What is not known is quoted, and nobody is sent to look in the wrong place.
func TestUnknownCauseHasNoRemedy(t *testing.T) {
	for _, err := range []error{errors.New("the tunnel is gone"), rediserr.Error("ERR the moon is full"), net.ErrClosed} {
		if got := rediserr.Remedy(err); got != "" {
			t.Errorf("%v: %s", err, got)
		}
	}
}

// Whoever looks at a server ends no connection of others.
func TestAuditKillsNobody(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	bystander := dialConn(t, s.node(), hang)
	factsOf(t, s)
	mustSend(t, bystander, acquireOp("k", "t", time.Minute))
}

// What a library knows of TLS, or of the way to a server, has its remedy too.
func TestRemediesOnTheWayHelp(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		ill    func(t *testing.T, s *realServer)
		remedy string
	}{
		"unknown authority": {func(_ *testing.T, s *realServer) { s.options.TLSConfig.RootCAs = x509.NewCertPool() }, "TLSConfig.RootCAs"},
		"another's name":    {func(_ *testing.T, s *realServer) { s.options.TLSConfig.ServerName = "other.example" }, "set TLSConfig.ServerName to one"},
		"no TLS there":      {func(_ *testing.T, s *realServer) { s.options.Addr = s.Addr() }, "whether this port of it is for TLS"},
		"TLS there":         {func(_ *testing.T, s *realServer) { s.options.TLSConfig = nil }, ""},
		"no certificate": {func(t *testing.T, s *realServer) {
			s.do(t, "config", "set", "tls-auth-clients", "yes")
			t.Cleanup(func() { s.do(t, "config", "set", "tls-auth-clients", "no") })
		}, "TLSConfig.Certificates"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startTLSServer(t)
			right := s.options
			right.TLSConfig = right.TLSConfig.Clone()
			test.ill(t, s)
			r := audited(t, onServers(t, []Node{s.node()}, patient()))
			if text := found(r, r.Nodes[0].Node); !strings.Contains(text, test.remedy) || !strings.Contains(text, "does not answer") {
				t.Errorf("found\n%s\nwant %q", text, test.remedy)
			} else {
				t.Log(text)
			}
			if s.options = right; test.remedy == "TLSConfig.Certificates" {
				return // a certificate that the server accepts is not at hand
			}
			r = audited(t, onServers(t, []Node{s.node()}, patient()))
			if !r.QuorumMayVote {
				t.Errorf("afterwards still\n%s", found(r, r.Nodes[0].Node))
			}
		})
	}
}

// What real servers say when they are not well is what the tests of replies
// suppose.
func TestServersThatAreNotWellSaySo(t *testing.T) {
	t.Parallel()
	writes := []OpKind{OpAcquire, OpExtend, OpRelease}
	scripted := writes
	if serverVersion(t) < 7 {
		scripted = writes[:1] // scripts write without replicas there
	}
	for name, test := range map[string]struct {
		cluster bool
		begin   func(t *testing.T, s *realServer)
		end     func(t *testing.T, s *realServer)
		want    string
		failing []OpKind
	}{
		"replica": {
			begin:   func(t *testing.T, s *realServer) { s.do(t, "replicaof", "127.0.0.1", 1) },
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "READONLY",
			failing: writes,
		},
		"too few replicas": {
			begin:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 1) },
			end:     func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 0) },
			want:    "NOREPLICAS",
			failing: scripted,
		},
		"out of memory": {
			begin:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 1) },
			end:     func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 0) },
			want:    "OOM",
			failing: []OpKind{OpAcquire}, // so that what is held can be let go
		},
		"no permission": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "acl", "setuser", "default", "-@all", "+acl", "+ping", "+flushall")
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "acl", "setuser", "default", "+@all") },
			want:    "NOPERM",
			failing: []OpKind{OpAcquire, OpExtend, OpInspect, OpRelease},
		},
		"cluster without slots": {
			cluster: true,
			begin:   func(t *testing.T, s *realServer) {},
			want:    "CLUSTERDOWN",
			failing: []OpKind{OpAcquire, OpExtend, OpInspect, OpRelease},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var o redisproc.Options
			if test.cluster {
				o = inCluster(t)
			}
			s := startServer(t, o)
			ctx, cancel := context.WithTimeout(context.Background(), hang)
			defer cancel()
			// The extension is by more than the key has, or the script writes nothing
			// if it runs within the millisecond, and a replica is content.
			send := func(c Conn) ([]*Op, error) {
				flight := flightOf(acquireOp("a", "t", time.Hour), acquireOp("b", "t", time.Hour),
					extendOp("held", "t", 2*time.Hour), inspectOp("held"), releaseOp("held", "t"), releaseOp("none", "t"))
				return flight, c.Send(ctx, flight)
			}
			c, err := s.node().Connect(ctx, hang)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if test.end != nil {
				if _, err := send(c); err != nil { // loads the scripts
					t.Fatal(err)
				}
				mustSend(t, c, releaseOp("a", "t"), releaseOp("b", "t"), acquireOp("held", "t", time.Hour))
			}
			test.begin(t, s)
			flight, _ := send(c)
			for _, op := range flight {
				r := op.Reply
				if fails := slices.Contains(test.failing, op.Kind); fails && (r.Vote != quorum.Unknown || r.Err == nil || !strings.Contains(r.Err.Error(), test.want)) ||
					!fails && (r.Vote == quorum.Unknown || r.Err != nil) {
					t.Errorf("%v: %s", op.Kind, answers(flightOf(*op)))
				}
			}
			if test.end == nil {
				return
			}
			test.end(t, s)
			again, err := s.node().Connect(ctx, hang)
			if err != nil {
				t.Fatal(err)
			}
			defer again.Close()
			if flight, err := send(again); err != nil || strings.Contains(answers(flight), "unknown") {
				t.Errorf("afterwards: %s, %v", answers(flight), err)
			}
		})
	}
}

// What the scripts do is tested on a real server. What stands for them on a
// Redis in memory must pass the same test.
func TestScripts(t *testing.T) {
	t.Run("real server", func(t *testing.T) {
		t.Parallel()
		scriptsWork(t, startServer(t, redisproc.Options{}).admin)
	})
	t.Run("in memory", func(t *testing.T) {
		scriptsWork(t, bystander(t, newRespServer(t, respfake.Options{})))
	})
}

// Times are in seconds and far apart, so that it does not matter how long
// anything takes.
func scriptsWork(t *testing.T, rdb *redis.Client) {
	ctx := context.Background()
	const short, long, longer = "100000", "500000", "900000" // ms
	// prepare leaves the server with these: a and b are t's and short, foreign is
	// another's, list is no string, eternal is t's without expiry, and nothing else.
	prepare := func(t *testing.T) {
		t.Helper()
		_, err := rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
			p.FlushAll(ctx)
			for _, key := range []string{"a", "b"} {
				p.Do(ctx, "set", key, "t", "px", short)
			}
			p.Do(ctx, "set", "foreign", "other", "px", short)
			p.LPush(ctx, "list", "t")
			p.Do(ctx, "set", "eternal", "t")
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	// state is what the keys are and about how long they have, in 100 s.
	state := func(t *testing.T) string {
		t.Helper()
		var all []string
		for _, key := range []string{"a", "b", "foreign", "list", "eternal", "missing"} {
			kind, err := rdb.Type(ctx, key).Result()
			if err != nil {
				t.Fatal(err)
			}
			left, err := rdb.PTTL(ctx, key).Result()
			if err != nil {
				t.Fatal(err)
			}
			held := ""
			if kind == "string" {
				held = rdb.Get(ctx, key).Val() + " "
			}
			if kind != "none" {
				n := int64(left) // negative: no expiry
				if left > 0 {
					n = int64((left + 50*time.Second) / (100 * time.Second))
				}
				all = append(all, fmt.Sprintf("%s %s%s%d", key, strings.TrimPrefix(kind, "string"), held, n))
			}
		}
		return strings.Join(all, ", ")
	}
	const untouched = "a t 1, b t 1, foreign other 1, list list-1, eternal t -1"
	seventy := func(s string) []string { return slices.Repeat([]string{s}, 70) }
	for _, test := range []struct {
		script OpKind
		name   string
		keys   []string
		args   []string
		want   any
		after  string
		again  any // the same call once more; nil: the same
	}{
		{OpRelease, "own", []string{"a"}, []string{"t"}, int64(1),
			"b t 1, foreign other 1, list list-1, eternal t -1", []any{int64(0)}},
		{OpRelease, "all own", []string{"a", "b"}, []string{"t", "t"}, int64(2),
			"foreign other 1, list list-1, eternal t -1", []any{int64(0), int64(0)}},
		{OpRelease, "another's", []string{"foreign"}, []string{"t"}, []any{"other"}, untouched, nil},
		{OpRelease, "missing", []string{"missing"}, []string{"t"}, []any{int64(0)}, untouched, nil},
		{OpRelease, "list", []string{"list"}, []string{"t"}, []any{int64(0)}, untouched, nil},
		{OpRelease, "no token", []string{"a", "missing"}, []string{"", ""}, []any{"t", int64(0)}, untouched, nil},
		{OpRelease, "almost the token", []string{"a", "a", "a"}, []string{"t ", "T", "t\x00"}, []any{"t", "t", "t"}, untouched, nil},
		{OpRelease, "eternal", []string{"eternal"}, []string{"t"}, int64(1),
			"a t 1, b t 1, foreign other 1, list list-1", []any{int64(0)}},
		{OpRelease, "mixed", []string{"foreign", "a", "missing", "list", "b"}, []string{"t", "t", "t", "t", "x"},
			[]any{"other", int64(1), int64(0), int64(0), "t"}, "b t 1, foreign other 1, list list-1, eternal t -1",
			[]any{"other", int64(0), int64(0), int64(0), "t"}},
		{OpRelease, "one key twice", []string{"a", "a"}, []string{"x", "t"}, []any{"t", int64(1)},
			"b t 1, foreign other 1, list list-1, eternal t -1", []any{int64(0), int64(0)}},
		{OpRelease, "one key many times", seventy("a"), seventy("t"), int64(70),
			"b t 1, foreign other 1, list list-1, eternal t -1", slices.Repeat([]any{int64(0)}, 70)},

		{OpExtend, "own", []string{"a"}, []string{"t", long}, int64(1),
			"a t 5, b t 1, foreign other 1, list list-1, eternal t -1", nil},
		{OpExtend, "all own", []string{"a", "b"}, []string{"t", "t", long, longer}, int64(2),
			"a t 5, b t 9, foreign other 1, list list-1, eternal t -1", nil},
		{OpExtend, "by less", []string{"a"}, []string{"t", "1"}, int64(1), untouched, nil},
		{OpExtend, "by less and more", []string{"a", "b"}, []string{"t", "t", "1", long}, int64(2),
			"a t 1, b t 5, foreign other 1, list list-1, eternal t -1", nil},
		{OpExtend, "another's", []string{"foreign"}, []string{"t", long}, []any{"other"}, untouched, nil},
		{OpExtend, "missing", []string{"missing"}, []string{"t", long}, []any{int64(0)}, untouched, nil},
		{OpExtend, "list", []string{"list"}, []string{"t", long}, []any{int64(0)}, untouched, nil},
		{OpExtend, "no token", []string{"missing"}, []string{"", long}, []any{int64(0)}, untouched, nil},
		{OpExtend, "eternal", []string{"eternal"}, []string{"t", long}, int64(1),
			"a t 1, b t 1, foreign other 1, list list-1, eternal t 5", nil},
		{OpExtend, "mixed", []string{"foreign", "a", "missing", "list", "b"}, []string{"t", "t", "t", "t", "x", long, long, long, long, long},
			[]any{"other", int64(1), int64(0), int64(0), "t"}, "a t 5, b t 1, foreign other 1, list list-1, eternal t -1", nil},
		{OpExtend, "one key twice", []string{"a", "a"}, []string{"t", "t", longer, long}, int64(2),
			"a t 9, b t 1, foreign other 1, list list-1, eternal t -1", nil},
	} {
		t.Run(test.script.String()+" "+test.name, func(t *testing.T) {
			prepare(t)
			var args []any
			for _, a := range test.args {
				args = append(args, a)
			}
			want := test.want
			for range 2 {
				got, err := rdb.Eval(ctx, redisnode.Scripts[test.script].Source, test.keys, args...).Result()
				if err != nil {
					t.Fatal(err)
				}
				if !reflect.DeepEqual(got, want) {
					t.Errorf("it answers %#v, want %#v", got, want)
				}
				if got := state(t); got != test.after {
					t.Errorf("it leaves %s\nwant %s", got, test.after)
				}
				if test.again != nil {
					want = test.again
				}
			}
		})
	}
}

// TestREADMEProgram runs the README's first program on new servers, first as it
// is printed and then with a statement inserted that causes each other outcome.
func TestREADMEProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	program := string(regexp.MustCompile("(?s)```go\n(package main.*?)```").FindSubmatch(readme)[1])
	replace := func(old, new string) {
		if strings.Count(program, old) != 1 {
			t.Fatalf("the program does not contain %q exactly once", old)
		}
		program = strings.Replace(program, old, new, 1)
	}
	servers, _ := startServers(t, 3)
	for i, s := range servers {
		replace(fmt.Sprint("127.0.0.1:700", i+1), s.Addr())
	}
	onAll := func(command ...any) func() {
		return func() {
			for _, s := range servers {
				s.do(t, command...)
			}
		}
	}
	const shortWait = "ctx, cancel = context.WithTimeout(ctx, 2*time.Second)"
	tests := []struct {
		setUp          func()
		before, inside string // statements before Do and inside its function
		want           string
	}{
		{want: " done\n"},
		{inside: `return errors.New("sold out")`, want: "the work failed"},
		{inside: `cancel()`, want: "the work failed"},
		{inside: `_, err := locker.TryAcquire(ctx, "stock:42"); return err`, want: "the work failed"},
		{inside: `go locker.Close(context.Background()); <-ctx.Done()`, want: "the lock ended"},
		{before: `locker.Close(ctx)`, want: "not started: canceled"},
		{before: `cancel()`, want: "not started: canceled"},
		{setUp: onAll("acl", "setuser", "default", "-pexpire"), inside: `<-ctx.Done()`, want: "check what was done: redlock: release"},
		{setUp: onAll("set", "stock:42", "other"), before: shortWait, want: "not started: another process"},
		{setUp: func() { servers[0].Kill(); servers[1].Kill() }, before: shortWait, want: "not started: too few servers"},
	}
	var before, inside string
	for i, test := range tests {
		before += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.before)
		inside += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.inside)
	}
	replace(`"log"`, `"log"; "os"`)
	replace("err = locker.Do(", before+"err = locker.Do(")
	replace("return ctx.Err()", inside+"return ctx.Err()")
	binary := filepath.Join(t.TempDir(), "first")
	if err := os.WriteFile(binary+".go", []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-o", binary, binary+".go").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for i, test := range tests {
		if test.setUp != nil {
			test.setUp()
		}
		out, err := exec.CommandContext(t.Context(), binary, fmt.Sprint(i)).CombinedOutput()
		if want := "; function returned: context canceled"; strings.HasSuffix(test.want, "redlock: release") && !strings.Contains(string(out), want) {
			t.Errorf("got output without %q:\n%s", want, out)
		}
		ran := strings.Contains(string(out), "only I work")
		if err != nil || !strings.Contains(string(out), test.want) || ran == strings.HasPrefix(test.want, "not started") {
			t.Errorf("case %d: want %q, got error %v and output\n%s", i, test.want, err, out)
		}
	}
}

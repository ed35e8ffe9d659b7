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
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// serverVariants maps each supported server configuration to a function that
// starts a real server with it.
var serverVariants = map[string]func(t testing.TB) *realServer{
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
		s.do(t, "config", "set", "requirepass", secret) // the admin connection stays authenticated
		return s
	},
	"ACL user": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{})
		s.useACLUser(t, slices.Concat(aclRequired, aclOptional)...)
		return s
	},
	"ACL user, required commands only": func(t testing.TB) *realServer {
		s := startServer(t, redisproc.Options{})
		s.useACLUser(t, aclRequired...)
		return s
	},
	"TLS":     startTLSServer,
	"cluster": startClusterMember,
}

func TestLockWorksOnEveryKindOfServer(t *testing.T) {
	for name, start := range serverVariants {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkLockOnServers(t, start(t))
		})
	}
	t.Run("mixed", func(t *testing.T) {
		t.Parallel()
		var servers []*realServer
		for _, kind := range []string{"TCP", "Unix socket", "ACL user", "TLS", "cluster"} {
			servers = append(servers, serverVariants[kind](t))
		}
		checkLockOnServers(t, servers...)
	})
}

// checkLockOnServers runs every lock operation on servers, then checks that Close leaves
// no keys or connections.
func checkLockOnServers(t *testing.T, servers ...*realServer) {
	t.Helper()
	var nodes []Node
	for _, s := range servers {
		nodes = append(nodes, s.node())
	}
	renewed := make(chan error, 100)
	cfg := realServerConfig()
	cfg.Trace = &Trace{Extended: func(e ExtendEvent) {
		if e.Renewal {
			renewed <- e.Err
		}
	}}
	l, rival := newServerLocker(t, nodes, realServerConfig()), newServerLocker(t, nodes, realServerConfig())
	clk := clock.NewSkewed(1)
	cfg.Clock = clk
	renewing := newServerLocker(t, nodes, cfg)
	for _, key := range []string{"k", "{a}b", unusualKeys[3], "a\r\nb"} {
		checkLeaseLifecycle(t, l, rival, key)
	}
	// Concurrent calls produce flights with several keys and kinds of
	// operation.
	var wg sync.WaitGroup
	for w := range 32 {
		wg.Go(func() { checkLeaseLifecycle(t, l, rival, fmt.Sprint("k", w)) })
	}
	wg.Wait()

	lease, err := renewing.TryAcquire(context.Background(), "renewed")
	if err != nil {
		t.Fatal(err)
	}
	lease.KeepAlive()
	clk.Suspend(cfg.TTL / 3) // makes the first renewal due
	select {
	case err := <-renewed:
		if err != nil {
			t.Errorf("renewal: %v", err)
		}
	case <-time.After(hangTimeout):
		t.Fatal("no renewal")
	}
	for i, s := range servers {
		eventually(t, fmt.Sprintf("connections of three lockers to node %d", i+1), 3, func() int { return s.conns(t) })
	}
	if err := lease.Release(context.Background()); err != nil {
		t.Errorf("release: %v", err)
	}
	for _, l := range []*Locker{l, rival, renewing} {
		mustCloseLocker(t, l)
	}
	for i, s := range servers {
		if left := s.keys(t); len(left) > 0 {
			t.Errorf("keys left on node %d: %q", i+1, left)
		}
		eventually(t, fmt.Sprintf("connections to node %d after Close", i+1), 0, func() int { return s.conns(t) })
	}
}

// startClusterMember starts a single-node cluster that owns all slots.
func startClusterMember(t testing.TB) *realServer {
	s := startServer(t, clusterModeOptions(t))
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

func TestLockToleratesTwoOfFiveServersFailing(t *testing.T) {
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
			l := newServerLocker(t, nodes, realServerConfig())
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
			ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
			defer cancel()
			for _, s := range servers[:2] {
				if err := fault.end(s, ctx); err != nil {
					t.Fatal(err)
				}
			}
			mustCloseLocker(t, l)
			for i, s := range servers {
				if left := s.keys(t); len(left) > 0 {
					t.Errorf("keys left on node %d: %q", i+1, left)
				}
			}
		})
	}
}

// The check includes goroutines that go-redis starts for the Locker.
func TestNoGoroutineIsLeftAfterClose(t *testing.T) {
	servers, nodes := startServers(t, 5)
	if err := servers[4].Kill(); err != nil {
		t.Fatal(err)
	}
	before := countLibraryGoroutines()
	for range 3 {
		l := newServerLocker(t, nodes, realServerConfig())
		var wg sync.WaitGroup
		for w := range 32 {
			wg.Go(func() {
				// The result does not matter to this test.
				l.Do(context.Background(), fmt.Sprint(w), func(context.Context, *Lease) error { return nil })
			})
		}
		if lease, err := l.TryAcquire(context.Background(), "held"); err == nil {
			lease.KeepAlive()
		}
		servers[0].do(t, "client", "kill", "type", "normal") // also exercise reconnection
		wg.Wait()
		if countLibraryGoroutines() <= before {
			t.Error("test is ineffective: found no new goroutines while the Locker is open")
		}
		mustCloseLocker(t, l)
		// A goroutine may still be exiting when Close returns.
		eventually(t, "no goroutine is left", true, func() bool { return countLibraryGoroutines() <= before })
	}
}

// countLibraryGoroutines returns the number of goroutines running code from this module
// or go-redis, excluding test functions and redisproc.
func countLibraryGoroutines() (count int) {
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

// startTLSServer starts a TLS server whose certificate is signed by a temporary
// CA. The server's client options trust that CA.
func startTLSServer(t testing.TB) *realServer {
	dir := t.TempDir()
	authority, authorityKey := writeCertificate(t, dir, "ca", nil, nil)
	writeCertificate(t, dir, "server", authority, authorityKey)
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
	s.options.DialTimeout = hangTimeout
	return s
}

// writeCertificate generates a key and a certificate for 127.0.0.1 and writes them
// to dir. If signer is nil, it creates a self-signed CA certificate.
func writeCertificate(t testing.TB, dir, name string, signer *x509.Certificate, signerKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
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

func TestUntrustedCertificateIsRejected(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t)
	s.options.TLSConfig.RootCAs = x509.NewCertPool()
	_, err := newServerLocker(t, []Node{s.node()}, realServerConfig()).TryAcquire(context.Background(), "k")
	if err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("got %v, want an error that names the certificate", err)
	}
	s.options.TLSConfig = nil // connect to the TLS port in plaintext
	if l, err := newServerLocker(t, []Node{s.node()}, realServerConfig()).TryAcquire(context.Background(), "k"); err == nil {
		t.Errorf("acquired %v without TLS, want an error", l.Key())
	}
	l, err := Dial([]string{"rediss://" + s.options.Addr + "?skip_verify=true&dial_timeout=2m"}, realServerConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer mustCloseLocker(t, l)
	cycle(t, l, "k")
}

func TestTLSMismatchSuggestsScheme(t *testing.T) {
	t.Parallel()
	s := startTLSServer(t)
	for url, want := range map[string]string{
		"redis://" + s.options.Addr + "?dial_timeout=2m": "use rediss://",
		"rediss://" + s.Addr():                           "use redis://", // usually ends in the dial timeout
	} {
		l, err := Dial([]string{url}, realServerConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer mustCloseLocker(t, l)
		if _, err := l.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
}

// ACL rules for the user that a Locker connects as.
var (
	// Always required.
	aclRequired = []string{"+set", "+get", "+mget", "+pttl", "+pexpire", "+del", "+eval", "+evalsha"}
	// Also required with Config.Fenced.
	aclFenced = []string{"+time", "+exists"}
	// Optional. INFO lets the node vote without Config.AllowUnidentified. The
	// CLIENT commands reduce cleanup traffic after a dropped connection.
	aclOptional = []string{"+info", "+client|id", "+client|kill"}
	// Required if INFO is denied.
	aclPing = "+ping"
)

// useACLUser creates an ACL user that may run only the given commands, and makes
// s.options log in as that user. It also sets a password for the default user,
// so only the existing admin connection keeps full access.
func (s *realServer) useACLUser(t testing.TB, commands ...string) {
	t.Helper()
	s.options.Username, s.options.Password = "locker", "pw"
	args := []any{"acl", "setuser", "locker", "reset", "on", ">pw", "~*"}
	for _, c := range commands {
		args = append(args, c)
	}
	s.do(t, args...)
	s.do(t, "config", "set", "requirepass", "nobody-knows")
}

// The documented list of required commands is sufficient and minimal.
func TestRequiredACLIsMinimal(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	checkMinimalACL(t, aclRequired, func(t *testing.T, commands []string) []error { return errorsWithACL(t, s, commands) })
}

// Fencing tokens require two commands in addition to all the usual ones.
func TestFencedACLIsMinimal(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	checkMinimalACL(t, slices.Concat(aclRequired, aclFenced), func(t *testing.T, commands []string) []error {
		return append(errorsWithACL(t, s, commands), fencedErrorsWithACL(t, s, commands)...)
	})
}

// checkMinimalACL checks that commands are sufficient, with or without the
// optional commands, and that omitting any of them causes a permission error.
func checkMinimalACL(t *testing.T, commands []string, run func(t *testing.T, commands []string) []error) {
	t.Helper()
	all := slices.Concat(commands, aclOptional)
	if errs := run(t, all); errs != nil {
		t.Errorf("with required and optional commands: got %v, want no errors", errs)
	}
	if errs := run(t, append(slices.Clone(commands), aclPing)); errs != nil {
		t.Errorf("without optional commands: got %v, want no errors", errs)
	}
	for _, command := range commands {
		without := slices.DeleteFunc(slices.Clone(all), func(c string) bool { return c == command })
		errs := run(t, without)
		name := strings.TrimPrefix(command, "+")
		if !slices.ContainsFunc(errs, isACLError) {
			t.Errorf("without %s: got %v, want a permission error", name, errs)
		}
	}
	for _, command := range aclOptional {
		without := append(slices.DeleteFunc(slices.Clone(all), func(c string) bool { return c == command }), aclPing)
		if errs := run(t, without); errs != nil {
			t.Errorf("without %s: %v", command, errs)
		}
	}
	if errs := run(t, commands); !slices.ContainsFunc(errs, isACLError) {
		t.Errorf("without INFO and PING: got %v, want a permission error", errs)
	}
}

// The DB and ClientName options each require one more command. If it is denied,
// Connect returns a permission error.
func TestNodeOptionsRequireExtraACLCommands(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	for command, set := range map[string]func(o *redis.Options){
		"+select":         func(o *redis.Options) { o.DB = 3 },
		"+client|setname": func(o *redis.Options) { o.ClientName = "me" },
	} {
		for _, others := range [][]string{append(slices.Clone(aclRequired), aclPing), slices.Concat(aclRequired, aclOptional)} {
			s.options = redis.Options{Addr: s.Addr(), DialTimeout: hangTimeout}
			set(&s.options)
			if errs := errorsWithACL(t, s, others); len(errs) != 1 || !isACLError(errs[0]) {
				t.Errorf("without %s: got %v, want one permission error from Connect", command, errs)
			}
			if errs := errorsWithACL(t, s, append(slices.Clone(others), command)); errs != nil {
				t.Errorf("with %s: got %v, want no errors", command, errs)
			}
		}
	}
}

// isACLError reports whether err is a permission error. The message depends on the
// Redis version and on whether a script ran the command.
func isACLError(err error) bool {
	return slices.ContainsFunc([]string{"NOPERM", "ACL failure in script", "can't run this command"}, func(words string) bool {
		return strings.Contains(err.Error(), words)
	})
}

// errorsWithACL exercises a connection as a user restricted to commands, and returns
// the errors. It does not use fencing tokens.
func errorsWithACL(t *testing.T, s *realServer, commands []string) (errs []error) {
	t.Helper()
	s.useACLUser(t, commands...)
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	old, err := s.node().Connect(ctx, hangTimeout)
	if err != nil {
		return []error{err}
	}
	defer old.Close()
	c, err := s.node().Connect(ctx, hangTimeout)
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
				errs = append(errs, fmt.Errorf("flight: %w", err))
			}
			for _, op := range flight {
				if op.Reply.Vote != quorum.Granted {
					errs = append(errs, fmt.Errorf("%v: %v: %w", op.Kind, op.Reply.Vote, op.Reply.Err))
				}
			}
		}
	}
	return errs
}

// Redis checks all of a script's keys against the ACL before running it. A
// denied key must not fail the other operations in its flight.
func TestACLDeniedKeyDoesNotFailFlight(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.useACLUser(t, slices.Concat(aclRequired, aclOptional, []string{"resetkeys", "~ours:*"})...)
	c := dialConn(t, s.node(), hangTimeout)
	for _, scripted := range []string{"unknown", "known"} { // whether the node has cached the scripts
		s.do(t, "set", "theirs", "t")
		for _, step := range []struct {
			what   string
			flight []*Op
			want   string // expected reply for each permitted key
		}{
			{"acquire", mustSend(t, c, acquireOp("ours:1", "t", time.Minute), acquireOp("theirs", "t", time.Minute), acquireOp("ours:2", "t", time.Minute)), "granted"},
			{"extend", mustSend(t, c, extendOp("ours:1", "t", time.Hour), extendOp("theirs", "t", time.Hour), extendOp("ours:2", "t", time.Hour)), "granted"},
			{"inspect", mustSend(t, c, inspectOp("ours:1"), inspectOp("theirs"), inspectOp("ours:2")), "granted(t)"},
			{"release", mustSend(t, c, releaseOp("ours:1", "t"), releaseOp("theirs", "t"), releaseOp("ours:2", "t")), "granted"},
		} {
			for i, op := range step.flight {
				got := formatReplies(flightOf(*op))
				if theirs := i == 1; !theirs && got != step.want || theirs && !strings.Contains(got, "NOPERM") {
					t.Errorf("scripts %s: %s of %q: %s", scripted, step.what, op.Key, got)
				}
			}
		}
		if left := s.keys(t); !slices.Equal(left, []string{"theirs"}) {
			t.Errorf("scripts %s: the server holds %q", scripted, left)
		}
	}
}

// fencedErrorsWithACL runs the fenced operations as a user restricted to commands,
// and returns the errors.
func fencedErrorsWithACL(t *testing.T, s *realServer, commands []string) (errs []error) {
	t.Helper()
	s.useACLUser(t, commands...)
	s.do(t, "flushall")
	s.do(t, "script", "flush")
	c, err := s.node().Connect(context.Background(), hangTimeout)
	if err != nil {
		return []error{err}
	}
	defer c.Close()
	now := nowAsFencingToken()
	for _, op := range []Op{
		fencedOp(acquireOp("f", "t", time.Minute), now), stampOp("f", "t", now+1), fencedOp(extendOp("f", "t", time.Hour), 0), releaseOp("f", "t"),
		fencedOp(acquireOp("f", "t", time.Minute), now),
	} {
		if got := mustSend(t, c, op)[0].Reply; got.Vote != quorum.Granted {
			errs = append(errs, fmt.Errorf("fenced %v: %v: %w", op.Kind, got.Vote, got.Err))
		}
	}
	return errs
}

// Without CLUSTER INFO the cluster's size is unknown, so the node can vote only
// with Config.AllowUnidentified.
func TestClusterMemberNeedsClusterInfoToVote(t *testing.T) {
	t.Parallel()
	s := startClusterMember(t)
	all := slices.Concat(aclRequired, aclOptional)
	s.useACLUser(t, all...)
	cfg := realServerConfig()
	cfg.AllowUnidentified = false
	l := newServerLocker(t, []Node{s.node()}, cfg)
	if _, err := l.TryAcquire(context.Background(), "k"); !errors.Is(err, ErrNoQuorum) || !strings.Contains(err.Error(), "CLUSTER INFO") {
		t.Errorf("without +cluster|info: %v", err)
	}
	cycle(t, newServerLocker(t, []Node{s.node()}, realServerConfig()), "k") // this configuration sets AllowUnidentified
	s.useACLUser(t, append(all, "+cluster|info")...)
	cycle(t, newServerLocker(t, []Node{s.node()}, cfg), "k")
}

// No release is sent for an acquire whose script was rejected outright, so such
// a script must have no effect. This test covers each rejection that can be
// provoked on a real server.
func TestRejectedScriptHasNoEffect(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cluster    bool
		begin      func(t *testing.T, s *realServer)
		end        func(t *testing.T, s *realServer)
		want       string
		minVersion int // minimum major version of Redis
		// extends is set if extensions are also rejected, although they need no
		// memory.
		extends bool
	}{
		"replica": {
			begin:   followSilentMaster,
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "READONLY",
			extends: true,
		},
		"replica without its master": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "replica-serve-stale-data", "no")
				followSilentMaster(t, s)
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "replicaof", "no", "one") },
			want:    "MASTERDOWN",
			extends: true,
		},
		"too few replicas": {
			begin:      func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 1) },
			end:        func(t *testing.T, s *realServer) { s.do(t, "config", "set", "min-replicas-to-write", 0) },
			want:       "NOREPLICAS",
			minVersion: 7,
			extends:    true,
		},
		"out of memory": {
			begin: func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 1) },
			end:   func(t *testing.T, s *realServer) { s.do(t, "config", "set", "maxmemory", 0) },
			want:  "OOM",
		},
		"failed snapshot": {
			begin: func(t *testing.T, s *realServer) {
				dir := s.admin.ConfigGet(context.Background(), "dir").Val()["dir"]
				// BGSAVE fails because it cannot rename a file over a nonempty
				// directory.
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
		"busy with another script": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "lua-time-limit", 1)
				endless := redis.NewClient(&redis.Options{Addr: s.Addr(), MaxRetries: -1, ReadTimeout: hangTimeout})
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					endless.Eval(context.Background(), "while true do end", nil)
				}()
				t.Cleanup(func() {
					<-ended
					endless.Close()
				})
				eventually(t, "server is busy", true, func() bool {
					return redis.HasErrorPrefix(s.admin.Ping(context.Background()).Err(), "BUSY")
				})
			},
			end: func(t *testing.T, s *realServer) {
				s.do(t, "script", "kill")
				eventually(t, "PING after SCRIPT KILL", nil, func() error { return s.admin.Ping(context.Background()).Err() })
			},
			want:    "BUSY",
			extends: true,
		},
		"cluster without slots": { // the setup below stores no keys either
			cluster: true,
			begin:   func(t *testing.T, s *realServer) {},
			end:     func(t *testing.T, s *realServer) {},
			want:    "CLUSTERDOWN",
			extends: true,
		},
		"key denied by ACL": {
			begin: func(t *testing.T, s *realServer) {
				s.do(t, "acl", "setuser", "default", "resetkeys", "~free", "~held", "~own")
			},
			end:     func(t *testing.T, s *realServer) { s.do(t, "acl", "setuser", "default", "~*") },
			want:    "NOPERM", // may apply to only one key, so Reply.Nothing is false
			extends: true,
		},
	} {
		if test.minVersion > serverVersion(t) {
			continue // older versions run the script anyway
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var o redisproc.Options
			if test.cluster {
				o = clusterModeOptions(t)
			}
			s := startServer(t, o)
			ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
			defer cancel()
			c, err := s.node().Connect(ctx, hangTimeout)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			now := nowAsFencingToken()
			// Load the scripts and create the initial keys.
			mustSend(t, c, fencedOp(acquireOp("own", "t", time.Hour), now), stampOp("own", "t", now), fencedOp(extendOp("own", "t", time.Minute), 0))
			mustSend(t, c, fencedOp(acquireOp("held", "other", time.Hour), now))
			before := dumpServerKeys(t, s)

			test.begin(t, s)
			longer := fencedOp(extendOp("own", "t", 100*time.Hour), 0)
			longer.CounterTTL = 100 * time.Hour
			flight := flightOf(
				fencedOp(acquireOp("free", "t", time.Hour), now+7), fencedOp(acquireOp("own", "t", time.Hour), now+7),
				fencedOp(acquireOp("held", "t", time.Hour), now+7), fencedOp(acquireOp("free too", "t", time.Hour), now+7),
				stampOp("own", "t", now+8), longer)
			c.Send(ctx, flight) // Send closes the connection after some of these errors
			test.end(t, s)
			for _, op := range flight {
				r := op.Reply
				fails := op.Kind != OpExtend || test.extends
				if got := fmt.Sprint(r.Err); fails && (r.Vote != quorum.Unknown || !strings.Contains(got, test.want)) || !fails && r.Vote != quorum.Granted {
					t.Errorf("%v of %q: %+v, want %s", op.Kind, op.Key, r, test.want)
				}
				if sure := op.Kind == OpAcquire && test.want != "NOPERM"; r.Nothing != sure {
					t.Errorf("%v of %q: got Reply.Nothing %v, want %v", op.Kind, op.Key, r.Nothing, sure)
				}
			}
			after := dumpServerKeys(t, s)
			for key, was := range before {
				extended := !test.extends && strings.HasPrefix(key, "own")
				if is := after[key]; is == nil || is.value != was.value || is.left > was.left != extended {
					t.Errorf("%q was %+v and is %+v", key, was, is)
				}
			}
			if len(after) != len(before) {
				t.Errorf("got %d keys, want %d", len(after), len(before))
			}
		})
	}
}

// followSilentMaster makes s the replica of a master that never replies.
func followSilentMaster(t *testing.T, s *realServer) {
	t.Helper()
	master, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { master.Close() })
	s.do(t, "replicaof", "127.0.0.1", master.Addr().(*net.TCPAddr).Port)
}

// storedKey holds a key's value and remaining TTL.
type storedKey struct {
	value string
	left  time.Duration
}

// dumpServerKeys returns the value and TTL of every key on s.
func dumpServerKeys(t *testing.T, s *realServer) map[string]*storedKey {
	t.Helper()
	all := map[string]*storedKey{}
	for _, key := range s.keys(t) {
		value, _ := s.do(t, "get", key).(string)
		left, _ := s.do(t, "pttl", key).(int64)
		all[key] = &storedKey{value, time.Duration(left) * time.Millisecond}
	}
	return all
}

// A script that fails partway may have written some keys, so Reply.Nothing must
// be false.
func TestPartialScriptFailureHasUnknownOutcome(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	// Deny EXISTS. The script calls it only if a fence counter is missing or is
	// not a string, so it fails at the second key.
	s.useACLUser(t, slices.Concat(aclRequired, aclOptional, []string{"+time"})...)
	now := nowAsFencingToken()
	s.do(t, "set", counterKey("first"), now.String())
	c := dialConn(t, s.node(), hangTimeout)
	flight := mustSend(t, c, fencedOp(acquireOp("first", "t", time.Hour), now), fencedOp(acquireOp("second", "t", time.Hour), now))
	if s.do(t, "get", "first") != "t" {
		t.Error("test is ineffective: the script did not set the first key")
	}
	for _, op := range flight {
		if r := op.Reply; r.Vote != quorum.Unknown || r.Nothing || !isACLError(r.Err) {
			t.Errorf("%q: %+v", op.Key, r)
		}
	}
}

// A server that rejects a connection sends an error and closes the socket. The
// client must report the server's error instead of the socket error, whichever
// side writes first.
func TestRejectedConnectionReportsServerError(t *testing.T) {
	for text, remedy := range map[string]string{
		"ERR max number of clients reached": "CONFIG SET maxclients",
		"DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user.": "protected-mode no",
	} {
		for _, late := range []time.Duration{0, time.Millisecond} {
			for _, password := range []string{"", secret} {
				t.Run(fmt.Sprintf("%.10s, late %v, password %v", text, late, password != ""), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) {
						s := newRespServer(t, respfake.Options{})
						s.TurnAway(text)
						s.Late(late)
						o := respOptions(s, 0)
						o.Password = password
						l := newLocker(t, []Node{Redis(o)}, Config{AllowUnidentified: true})
						if _, err := l.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), text) {
							t.Errorf("got %v, want an error containing %q", err, text)
						}
						r := mustAudit(t, l)
						wantFindings(t, r, r.Nodes[0].Node, "problem: rejects this client: "+text, remedy)
					})
				})
			}
		}
	}
}

// A node that is busy with a script rejects INFO. The condition is temporary,
// so the node must be identified later instead of voting unidentified.
func TestBusyNodeIsIdentifiedLater(t *testing.T) {
	for _, unidentified := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			s := newRespServer(t, respfake.Options{})
			s.SetInfo("uptime_in_seconds", "1")
			for _, command := range []string{"info", "client", "set"} {
				s.Reply(command, "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")
			}
			l := newLocker(t, []Node{Redis(respOptions(s, 0))}, Config{AllowUnidentified: unidentified})
			_, err := l.TryAcquire(t.Context(), "k")
			if err == nil || !strings.Contains(err.Error(), "BUSY Redis is busy") || !strings.Contains(err.Error(), "wait for the script to finish") || strings.Contains(err.Error(), "Unidentified") {
				t.Errorf("got %v, want BUSY with advice to wait and no mention of AllowUnidentified", err)
			}
			for _, command := range []string{"info", "client", "set"} {
				s.Reply(command, "")
			}
			time.Sleep(time.Second)
			if _, err := l.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "quarantined") {
				t.Errorf("after the script: got %v, want a quarantine error", err)
			}
		})
	}
}

// Applying the remedy that Audit suggests clears the finding on a real server.
func TestAuditRemediesClearFindings(t *testing.T) {
	t.Parallel()
	admin := func(args ...any) func(t *testing.T, s *realServer) {
		return func(t *testing.T, s *realServer) { s.do(t, args...) }
	}
	for name, test := range map[string]struct {
		args    []string
		fault   func(t *testing.T, s *realServer)
		finding string
		remedy  string
		fix     func(t *testing.T, s *realServer)
	}{
		"no password": {
			fault: admin("config", "set", "requirepass", "pw"), finding: "NOAUTH", remedy: "configure the node's password",
			fix: func(_ *testing.T, s *realServer) { s.options.Password = "pw" },
		},
		"wrong password": {
			fault: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "requirepass", "pw")
				s.options.Password = "wrong"
			}, finding: "WRONGPASS", remedy: "correct the client's username or password",
			fix: func(_ *testing.T, s *realServer) { s.options.Password = "pw" },
		},
		"wrong database": {
			fault: func(_ *testing.T, s *realServer) { s.options.DB = 99 }, finding: "DB index", remedy: "use an existing database",
			fix: func(t *testing.T, s *realServer) { s.options.DB = 15 },
		},
		"invalid client name": {
			fault: func(_ *testing.T, s *realServer) { s.options.ClientName = "a b" }, finding: "Client names cannot", remedy: "a ClientName without spaces",
			fix: func(t *testing.T, s *realServer) { s.options.ClientName = "ab" },
		},
		"too many clients": {
			fault: admin("config", "set", "maxclients", 1), finding: "ERR max number of clients", remedy: "raise the limit with CONFIG SET maxclients",
			fix: admin("config", "set", "maxclients", 100),
		},
		"busy": {
			fault: func(t *testing.T, s *realServer) {
				s.do(t, "config", "set", "lua-time-limit", 1)
				other := redis.NewClient(&redis.Options{Addr: s.Addr(), ReadTimeout: hangTimeout, MaxRetries: -1})
				t.Cleanup(func() { other.Close() })
				go other.Eval(context.Background(), "while true do end", nil)
				eventually(t, "server is busy", true, func() bool { return redis.HasErrorPrefix(s.admin.Ping(context.Background()).Err(), "BUSY") })
			}, finding: "BUSY", remedy: "SCRIPT KILL",
			fix: func(t *testing.T, s *realServer) {
				s.do(t, "script", "kill") // replies before the script has stopped
				eventually(t, "server is busy", false, func() bool { return redis.HasErrorPrefix(s.admin.Ping(context.Background()).Err(), "BUSY") })
			},
		},
		"EVAL renamed": {
			args: []string{"--rename-command", "EVAL", "other"}, finding: "run eval", remedy: "to enable EVAL, remove rename-command from the node's configuration and restart it",
		},
		"INFO renamed": {
			args: []string{"--rename-command", "INFO", "other"}, finding: "does not report its identity", remedy: "to enable INFO, remove rename-command from the node's configuration and restart it",
		},
		"EVAL denied": {
			fault: admin("acl", "setuser", "default", "-eval"), finding: "run eval", remedy: "ACL SETUSER … +eval",
			fix: admin("acl", "setuser", "default", "+eval"),
		},
		"SELECT denied": {
			fault: func(t *testing.T, s *realServer) {
				s.useACLUser(t, slices.Concat(aclRequired, aclOptional, aclFenced, []string{aclPing, "+config"})...)
				s.options.DB = 3
			}, finding: "NOPERM", remedy: "ACL SETUSER … +select",
			fix: admin("acl", "setuser", "locker", "+select"),
		},
		"out of memory": {
			fault: admin("config", "set", "maxmemory", 1), finding: "rejects writes (OOM", remedy: "CONFIG SET maxmemory",
			fix: admin("config", "set", "maxmemory", 0),
		},
		"no replicas": {
			fault: admin("config", "set", "min-replicas-to-write", 1), finding: "rejects writes (NOREPLICAS", remedy: "CONFIG SET min-replicas-to-write 0",
			fix: admin("config", "set", "min-replicas-to-write", 0),
		},
		"failed snapshot": {
			fault: func(t *testing.T, s *realServer) {
				dir := s.admin.ConfigGet(context.Background(), "dir").Val()["dir"]
				if err := os.MkdirAll(filepath.Join(dir, "dump.rdb", "x"), 0o700); err != nil {
					t.Fatal(err)
				}
				s.do(t, "config", "set", "save", "3600 1")
				s.do(t, "bgsave")
				s.awaitBGSave(t, "err")
			}, finding: "rejects writes (MISCONF", remedy: "writes resume after a successful BGSAVE",
			fix: func(t *testing.T, s *realServer) {
				dir := s.admin.ConfigGet(context.Background(), "dir").Val()["dir"]
				if err := os.RemoveAll(filepath.Join(dir, "dump.rdb")); err != nil {
					t.Fatal(err)
				}
				s.do(t, "bgsave")
				s.awaitBGSave(t, "ok")
			},
		},
		"dead": {
			fault: func(t *testing.T, s *realServer) {
				if err := s.Kill(); err != nil {
					t.Fatal(err)
				}
			}, finding: "refused", remedy: "check that the node is running and listens on this port",
			fix: func(t *testing.T, s *realServer) {
				if err := s.Restart(context.Background(), redisproc.Keep); err != nil {
					t.Fatal(err)
				}
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, redisproc.Options{Args: test.args})
			if test.fault != nil {
				test.fault(t, s)
			}
			cfg := realServerConfig()
			cfg.AllowUnidentified = false
			look := func(s *realServer) (*Report, string) {
				r := mustAudit(t, newServerLocker(t, []Node{s.node()}, cfg))
				return r, findingsFor(r, r.Nodes[0].Node)
			}
			if _, text := look(s); !strings.Contains(text, test.finding) || !strings.Contains(text, test.remedy) {
				t.Errorf("got findings\n%s\nwant %q and %q", text, test.finding, test.remedy)
			}
			if test.fix == nil { // the remedy is to start without test.args
				s = startServer(t, redisproc.Options{})
			} else {
				test.fix(t, s)
			}
			if _, text := look(s); strings.Contains(text, test.finding) || strings.Contains(text, test.remedy) {
				t.Errorf("finding remains after the remedy:\n%s", text)
			}
		})
	}
}

// awaitBGSave waits until no BGSAVE is running and the last one has the given status,
// "ok" or "err".
func (s *realServer) awaitBGSave(t *testing.T, status string) {
	t.Helper()
	eventually(t, "BGSAVE finished with the expected status", true, func() bool {
		info, _ := s.do(t, "info", "persistence").(string)
		return strings.Contains(info, "rdb_last_bgsave_status:"+status) && strings.Contains(info, "rdb_bgsave_in_progress:0")
	})
}

// Guessing a remedy for an unrecognized error would mislead the operator.
func TestUnknownCauseHasNoRemedy(t *testing.T) {
	for _, err := range []error{errors.New("the tunnel is gone"), rediserr.Error("ERR the moon is full"), net.ErrClosed} {
		if got := rediserr.Remedy(err); got != "" {
			t.Errorf("Remedy(%v) = %q, want no remedy", err, got)
		}
	}
}

func TestAuditKeepsOtherConnectionsOpen(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	bystander := dialConn(t, s.node(), hangTimeout)
	factsOf(t, s)
	mustSend(t, bystander, acquireOp("k", "t", time.Minute))
}

// Audit also suggests remedies for TLS errors, which are not Redis replies.
func TestAuditSuggestsTLSRemedies(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		fault  func(t *testing.T, s *realServer)
		remedy string
	}{
		"unknown authority":       {func(_ *testing.T, s *realServer) { s.options.TLSConfig.RootCAs = x509.NewCertPool() }, "TLSConfig.RootCAs"},
		"wrong server name":       {func(_ *testing.T, s *realServer) { s.options.TLSConfig.ServerName = "other.example" }, "set TLSConfig.ServerName to one"},
		"TLS to a plaintext port": {func(_ *testing.T, s *realServer) { s.options.Addr, s.options.DialTimeout = s.Addr(), time.Second }, "whether this port uses TLS"},
		"plaintext to a TLS port": {func(_ *testing.T, s *realServer) { s.options.TLSConfig = nil }, ""},
		"no client certificate": {func(t *testing.T, s *realServer) {
			s.do(t, "config", "set", "tls-auth-clients", "yes")
			t.Cleanup(func() { s.do(t, "config", "set", "tls-auth-clients", "no") })
		}, "TLSConfig.Certificates"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startTLSServer(t)
			right := s.options
			right.TLSConfig = right.TLSConfig.Clone()
			test.fault(t, s)
			r := mustAudit(t, newServerLocker(t, []Node{s.node()}, realServerConfig()))
			if text := findingsFor(r, r.Nodes[0].Node); !strings.Contains(text, test.remedy) || !strings.Contains(text, "does not answer") {
				t.Errorf("got findings\n%s\nwant %q", text, test.remedy)
			} else {
				t.Log(text)
			}
			if s.options = right; test.remedy == "TLSConfig.Certificates" {
				return // the test has no client certificate to apply the remedy with
			}
			r = mustAudit(t, newServerLocker(t, []Node{s.node()}, realServerConfig()))
			if !r.QuorumMayVote {
				t.Errorf("no quorum after the remedy:\n%s", findingsFor(r, r.Nodes[0].Node))
			}
		})
	}
}

// Real servers send the error replies that other tests inject into fake ones.
func TestUnhealthyServersSendExpectedErrors(t *testing.T) {
	t.Parallel()
	writes := []OpKind{OpAcquire, OpExtend, OpRelease}
	scripted := writes
	if serverVersion(t) < 7 {
		scripted = writes[:1] // before Redis 7, scripts ignore min-replicas-to-write
	}
	for name, test := range map[string]struct {
		cluster bool
		begin   func(t *testing.T, s *realServer)
		end     func(t *testing.T, s *realServer)
		want    string
		failing []OpKind
	}{
		"replica": {
			begin:   followSilentMaster,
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
			failing: []OpKind{OpAcquire}, // held locks can still be released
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
				o = clusterModeOptions(t)
			}
			s := startServer(t, o)
			ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
			defer cancel()
			// Extend beyond the key's original TTL. Otherwise the script would
			// skip the write if it ran in the same millisecond, and a replica
			// would accept it.
			send := func(c Conn) ([]*Op, error) {
				flight := flightOf(acquireOp("a", "t", time.Hour), acquireOp("b", "t", time.Hour),
					extendOp("held", "t", 2*time.Hour), inspectOp("held"), releaseOp("held", "t"), releaseOp("none", "t"))
				return flight, c.Send(ctx, flight)
			}
			c, err := s.node().Connect(ctx, hangTimeout)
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
					t.Errorf("%v: %s", op.Kind, formatReplies(flightOf(*op)))
				}
			}
			if test.end == nil {
				return
			}
			test.end(t, s)
			again, err := s.node().Connect(ctx, hangTimeout)
			if err != nil {
				t.Fatal(err)
			}
			defer again.Close()
			if flight, err := send(again); err != nil || strings.Contains(formatReplies(flight), "unknown") {
				t.Errorf("after recovery: %s, %v", formatReplies(flight), err)
			}
		})
	}
}

// The Lua scripts and their Go equivalents on the fake server must pass the
// same tests.
func TestScripts(t *testing.T) {
	t.Run("real server", func(t *testing.T) {
		t.Parallel()
		checkLockScripts(t, startServer(t, redisproc.Options{}).admin)
	})
	t.Run("in memory", func(t *testing.T) {
		checkLockScripts(t, newRespClient(t, newRespServer(t, respfake.Options{})))
	})
}

// checkLockScripts checks the release and extend scripts on rdb. The TTLs are
// hundreds of seconds apart, so the machine's speed does not matter.
func checkLockScripts(t *testing.T, rdb *redis.Client) {
	ctx := context.Background()
	const short, long, longer = "100000", "500000", "900000" // ms
	// prepare resets the server before each case. The caller's lock token is
	// "t".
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
	// state lists each existing key with its value or type, and its TTL in
	// units of 100 s.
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
		again  any // expected reply to a second, identical call; nil means want
	}{
		{OpRelease, "own", []string{"a"}, []string{"t"}, int64(1),
			"b t 1, foreign other 1, list list-1, eternal t -1", []any{int64(0)}},
		{OpRelease, "all own", []string{"a", "b"}, []string{"t", "t"}, int64(2),
			"foreign other 1, list list-1, eternal t -1", []any{int64(0), int64(0)}},
		{OpRelease, "foreign token", []string{"foreign"}, []string{"t"}, []any{"other"}, untouched, nil},
		{OpRelease, "missing", []string{"missing"}, []string{"t"}, []any{int64(0)}, untouched, nil},
		{OpRelease, "list", []string{"list"}, []string{"t"}, []any{int64(0)}, untouched, nil},
		{OpRelease, "empty token", []string{"a", "missing"}, []string{"", ""}, []any{"t", int64(0)}, untouched, nil},
		{OpRelease, "similar tokens", []string{"a", "a", "a"}, []string{"t ", "T", "t\x00"}, []any{"t", "t", "t"}, untouched, nil},
		{OpRelease, "no TTL", []string{"eternal"}, []string{"t"}, int64(1),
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
		{OpExtend, "shorter TTL", []string{"a"}, []string{"t", "1"}, int64(1), untouched, nil},
		{OpExtend, "shorter and longer TTLs", []string{"a", "b"}, []string{"t", "t", "1", long}, int64(2),
			"a t 1, b t 5, foreign other 1, list list-1, eternal t -1", nil},
		{OpExtend, "foreign token", []string{"foreign"}, []string{"t", long}, []any{"other"}, untouched, nil},
		{OpExtend, "missing", []string{"missing"}, []string{"t", long}, []any{int64(0)}, untouched, nil},
		{OpExtend, "list", []string{"list"}, []string{"t", long}, []any{int64(0)}, untouched, nil},
		{OpExtend, "empty token", []string{"missing"}, []string{"", long}, []any{int64(0)}, untouched, nil},
		{OpExtend, "no TTL", []string{"eternal"}, []string{"t", long}, int64(1),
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
					t.Errorf("got reply %#v, want %#v", got, want)
				}
				if got := state(t); got != test.after {
					t.Errorf("got keys %s\nwant %s", got, test.after)
				}
				if test.again != nil {
					want = test.again
				}
			}
		})
	}
}

// goSnippet returns the first Go code block that starts with prefix in the
// Markdown file at path.
func goSnippet(t *testing.T, path, prefix string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile("(?s)```go\n(" + regexp.QuoteMeta(prefix) + ".*?)```").FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no Go code block that starts with %q", path, prefix)
	}
	return string(match[1])
}

// TestREADMEProgram combines the README's first program with checkNodes and
// outcome from docs/recipes.md, and runs it on newly started servers. The first
// case succeeds. The others insert a statement or change the servers to cause
// each kind of failure.
func TestREADMEProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	program := goSnippet(t, "../README.md", "package main")
	if lines := strings.Count(program, "\n"); lines > 30 {
		t.Errorf("the README's program has %d lines, want at most 30", lines)
	}
	replace := func(old, new string) {
		if strings.Count(program, old) != 1 {
			t.Fatalf("the program does not contain %q exactly once", old)
		}
		program = strings.Replace(program, old, new, 1)
	}
	if serverVersion(t) < 7 {
		replace(", Strict: true", "") // Redis 6.0 is too old for it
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
		before, inside string   // statements before Do and inside its function
		want           string   // prefix of the result of outcome
		wantLogs       []string // other text that the output must contain
	}{
		{want: "done\n"},
		{inside: `return errors.New("sold out")`, want: "work failed"},
		{inside: `cancel()`, want: "work failed"},
		{inside: `_, err := locker.TryAcquire(ctx, "stock:42"); return err`, want: "work failed"},
		{inside: `go locker.Close(context.Background()); <-ctx.Done()`, want: "lock ended early"},
		{before: `locker.Close(ctx)`, want: "not started: canceled"},
		{before: `cancel()`, want: "not started: canceled"},
		{
			setUp: onAll("acl", "setuser", "default", "-pexpire"), inside: `<-ctx.Done()`, want: "lock ended early",
			wantLogs: []string{"failed (work started: true): redlock: release", "; function returned: context canceled"},
		},
		{setUp: onAll("set", "stock:42", "other"), before: shortWait, want: "not started: lock is held"},
		{
			setUp: func() { servers[0].Kill(); servers[1].Kill() }, before: shortWait, want: "not started: too few nodes",
			wantLogs: []string{
				"problem: " + servers[0].Addr() + " does not answer", // from checkNodes
				"problem: " + servers[1].Addr() + " does not answer",
				"failed (work started: false)",
			},
		},
	}
	var before, inside string
	for i, test := range tests {
		before += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.before)
		inside += fmt.Sprintf("if os.Args[1] == `%d` { %s }\n", i, test.inside)
	}
	const check = "if err := checkNodes(ctx, locker); err != nil { log.Fatal(err) }\n"
	replace(`"log"`, `"errors"; "log"; "os"`)
	replace("err = locker.Do(", check+before+"err = locker.Do(")
	replace("return ctx.Err()", inside+"return ctx.Err()")
	replace("\n}\n", "\nlog.Print(`outcome: `, outcome(err))\n}\n") // at the end of main
	program += goSnippet(t, "../docs/recipes.md", "func checkNodes(")
	program += goSnippet(t, "../docs/recipes.md", "func outcome(")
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
		for _, want := range test.wantLogs {
			if !strings.Contains(string(out), want) {
				t.Errorf("case %d: got output without %q:\n%s", i, want, out)
			}
		}
		ran := strings.Contains(string(out), "holding stock:42")
		if err != nil || !strings.Contains(string(out), "outcome: "+test.want) || ran == strings.HasPrefix(test.want, "not started") {
			t.Errorf("case %d: want %q, got error %v and output\n%s", i, test.want, err, out)
		}
	}
}

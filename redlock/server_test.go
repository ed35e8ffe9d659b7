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
	"github.com/quorumlock/quorumlock/redlock/internal/flighttest"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// serverVariants maps each supported server configuration to a function that
// starts a real server with it.
var serverVariants = map[string]func(t testing.TB) *realServer{
	"TCP": func(t testing.TB) *realServer { return startServer(t, redisproc.Options{}) },
	"IPv6": func(t testing.TB) *realServer {
		if _, ok := redisproc.FreePort("::1"); !ok {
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
	s := startServer(t, redisproc.ClusterModeOptions(t))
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
	port, ok := redisproc.FreePort("127.0.0.1")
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
	aclRequired = flighttest.ACLRequired
	aclFenced   = flighttest.ACLFenced
	aclOptional = flighttest.ACLOptional
	aclPing     = flighttest.ACLPing
)

// useACLUser makes s.options log in as a user that may run only commands.
func (s *realServer) useACLUser(t testing.TB, commands ...string) {
	t.Helper()
	flighttest.UseACLUser(t, s.admin, &s.options, commands...)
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

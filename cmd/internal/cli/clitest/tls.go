package clitest

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/testcert"
)

// A TLSNode is a real server, Sentinel group or Cluster that accepts only TLS, with a private CA.
type TLSNode struct {
	URL               string // the node's address; has a query, so options can be appended with &
	CACert, Cert, Key string // PEM files for -cacert (the CA), -cert and -key (the client's certificate and key)

	config  *tls.Config         // for clients; trusts the private CA
	members []*redisproc.Server // the servers that hold keys
}

// ForEachTLSKind runs f as a subtest for each kind of node that StartTLS can start. With
// -short, it skips the kinds that consist of several servers.
func ForEachTLSKind(t *testing.T, f func(t *testing.T, kind string)) {
	for _, kind := range []string{"server", "sentinel", "cluster"} {
		t.Run(kind, func(t *testing.T) {
			if testing.Short() && kind != "server" {
				t.Skip("slow")
			}
			f(t, kind)
		})
	}
}

// StartTLS starts a "server", "sentinel" or "cluster" node that requires no client certificates.
func StartTLS(t *testing.T, kind string) TLSNode {
	t.Helper()
	redisproc.RequireStrict(t)
	const query = "?dial_timeout=1m" // allows for a busy machine
	var n TLSNode
	if kind == "cluster" {
		c, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{TLS: true, Replicas: -1, NodeTimeout: time.Minute})
		must(t, err)
		t.Cleanup(func() { c.Close() })
		n = TLSNode{URL: "rediss+cluster://" + c.Addrs()[0] + query, CACert: c.CAFile(), config: c.TLSConfig(), members: c.Members()}
	} else {
		o := redisproc.SentinelOptions{TLS: true, Replicas: -1, DownAfter: time.Hour}
		if kind == "sentinel" {
			o.Replicas, o.Args = 1, []string{"--min-replicas-to-write", "1"}
		}
		g, err := redisproc.StartSentinelGroup(t.Context(), o)
		must(t, err)
		t.Cleanup(func() { g.Close() })
		n = TLSNode{URL: "rediss://" + g.Members()[0].Addr() + query, CACert: g.CAFile(), config: g.TLSConfig(), members: g.Members()}
		if kind == "sentinel" {
			n.URL = "rediss+sentinel://" + g.SentinelAddrs()[0] + query + "&master_name=" + g.MasterName()
		}
	}
	// The servers' own certificate is valid for clients too.
	n.Cert, n.Key = filepath.Join(filepath.Dir(n.CACert), "server.crt"), filepath.Join(filepath.Dir(n.CACert), "server.key")
	return n
}

// Flags returns the TLS flags that n needs after RequireClientCertificates.
func (n TLSNode) Flags() []string {
	return []string{"-cacert", n.CACert, "-cert", n.Cert, "-key", n.Key}
}

// RequireClientCertificates makes the servers that hold keys reject clients without a
// certificate. Sentinels cannot be reconfigured.
func (n TLSNode) RequireClientCertificates(t *testing.T) {
	t.Helper()
	n.Configure(t, "tls-auth-clients", "yes")
}

// Configure changes a setting of the servers that hold keys. It must precede RequireClientCertificates.
func (n TLSNode) Configure(t *testing.T, name, value string) {
	t.Helper()
	for _, s := range n.members {
		c := redis.NewClient(&redis.Options{Addr: s.Addr(), TLSConfig: n.config})
		defer c.Close()
		must(t, c.ConfigSet(t.Context(), name, value).Err())
	}
}

// Front starts a TLS proxy for addr, a server of n, on a new port of the loopback address ip. The
// proxy requires a client certificate from n's CA, and presents the one in the given files. Front
// returns the proxy's address, or skips the test if the system lacks ip.
func (n TLSNode) Front(t *testing.T, ip, addr, certFile, keyFile string) string {
	t.Helper()
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	must(t, err)
	l, err := tls.Listen("tcp", ip+":0", &tls.Config{
		Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: n.config.RootCAs,
	})
	if err != nil && runtime.GOOS != "linux" { // other systems may lack this loopback address
		t.Skip(err)
	}
	must(t, err)
	var relays sync.WaitGroup
	relay := func(to, from net.Conn) {
		relays.Go(func() {
			io.Copy(to, from)
			to.Close()
		})
	}
	relays.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			server, err := tls.Dial("tcp", addr, n.config)
			if err != nil {
				client.Close()
				continue
			}
			relay(client, server)
			relay(server, client)
		}
	})
	t.Cleanup(func() { l.Close(); relays.Wait() })
	return l.Addr().String()
}

// SelfSigned writes a self-signed certificate for ip and its key to new files.
func SelfSigned(t *testing.T, ip string) (certFile, keyFile string) {
	t.Helper()
	cert, err := testcert.SelfSigned(ip)
	must(t, err)
	key, err := cert.KeyPEM()
	must(t, err)
	return TempFile(t, cert.CertPEM()), TempFile(t, key)
}

// TempFile writes data to a new file and returns its name.
func TempFile(t *testing.T, data []byte) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file.pem")
	must(t, os.WriteFile(name, data, 0o600))
	return name
}

// Concat returns the name of a new file with the contents of all files.
func Concat(t *testing.T, files ...string) string {
	t.Helper()
	var all []byte
	for _, name := range files {
		data, err := os.ReadFile(name)
		must(t, err)
		all = append(all, data...)
	}
	return TempFile(t, all)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

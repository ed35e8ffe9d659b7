package main

import (
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// A tlsCommand is a command line, with its output if it reaches a node and its exit
// status if it does not.
type tlsCommand struct {
	line, works string
	fails       int
}

var tlsCommands = []tlsCommand{
	{"init -unused -max-ttl 1h -prefix {locks}:", "locks can be acquired", cli.ExitProblems},
	{"doctor -max-ttl 1h -node-timeout 2s -prefix {locks}:", "1 of 1 nodes may vote", cli.ExitProblems},
	{"locks", "no locks", cli.ExitProblems},
	{"free -yes -prefix {locks}: k", "the lock is not held", cli.ExitFailure},
	{"run -n 4 -c 1", "no lock left on 1 of 1 node", cli.ExitFailure},
}

func (c tlsCommand) args(nodeURL string, flags ...string) []string {
	return slices.Insert(strings.Fields(c.line), 1, append([]string{"-nodes", nodeURL}, flags...)...)
}

// checkReached checks that every command reaches the node. Each runs in a new process,
// because Go reads SSL_CERT_FILE only once.
func checkReached(t *testing.T, env []string, nodeURL string, flags ...string) {
	t.Helper()
	for _, c := range tlsCommands {
		cmd := program(t, c.args(nodeURL, flags...)...)
		cmd.Env = append(cmd.Env, env...)
		out, _ := cmd.CombinedOutput()
		if text := strings.Join(strings.Fields(string(out)), " "); !strings.Contains(text, c.works) || strings.Contains(text, "tls:") {
			t.Errorf("%s %q: want %q:\n%s", env, cmd.Args[1:], c.works, out)
		}
	}
}

// checkAdvice checks that every command fails with the given advice.
func checkAdvice(t *testing.T, advice, nodeURL string, flags ...string) {
	t.Helper()
	for _, c := range tlsCommands {
		bench.Check(t, c.fails, advice, c.args(nodeURL, flags...)...)
	}
}

func TestCommandsUseTLSFlags(t *testing.T) {
	clitest.ForEachTLSKind(t, func(t *testing.T, kind string) {
		t.Parallel()
		n := clitest.StartTLS(t, kind)
		checkAdvice(t, "-cacert", n.URL)
		n.RequireClientCertificates(t)
		checkAdvice(t, "-cert and -key", n.URL, "-cacert", n.CACert)
		cert, key := clitest.SelfSigned(t, "127.0.0.1")
		checkAdvice(t, "-cert and -key", n.URL, "-cacert", n.CACert, "-cert", cert, "-key", key)
		checkAdvice(t, "the CA that signed", n.URL, "-cacert", cert, "-cert", n.Cert, "-key", n.Key)
		checkReached(t, nil, n.URL, n.Flags()...)
	})
}

func TestCommandsTrustPrivateCAWithoutFlags(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	clitest.ForEachTLSKind(t, func(t *testing.T, kind string) {
		t.Parallel()
		n := clitest.StartTLS(t, kind)
		checkReached(t, nil, n.URL+"&skip_verify=true")
		checkAdvice(t, "unknown authority", n.URL+"&skip_verify=false")
		if runtime.GOOS != "darwin" && runtime.GOOS != "windows" {
			checkReached(t, []string{"SSL_CERT_FILE=" + n.CACert}, n.URL)
		}
	})
}

// The sentinel requires a client certificate, and its own is from another CA than the
// master's and for another host.
func TestGroupMembersMayHaveTheirOwnCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	n := clitest.StartTLS(t, "sentinel")
	u, _ := url.Parse(n.URL)
	cert, key := clitest.SelfSigned(t, "127.0.0.2")
	u.Host = n.Front(t, "127.0.0.2", u.Host, cert, key)
	authorities := clitest.Concat(t, cert, n.CACert)
	checkAdvice(t, "-cert and -key", u.String(), "-cacert", authorities)
	checkAdvice(t, "the CA that signed", u.String(), "-cacert", cert, "-cert", n.Cert, "-key", n.Key)
	checkReached(t, nil, u.String(), "-cacert", authorities, "-cert", clitest.Concat(t, n.Key, n.Cert))
}

func TestCommandsExplainMissingCertificateWithTLS12(t *testing.T) {
	t.Parallel()
	n := clitest.StartTLS(t, "server")
	n.Configure(t, "tls-protocols", "TLSv1.2")
	n.RequireClientCertificates(t)
	checkAdvice(t, "-cert and -key", n.URL, "-cacert", n.CACert)
}

func TestCommandsExplainWrongHostName(t *testing.T) {
	t.Parallel()
	n := clitest.StartTLS(t, "server")
	u, _ := url.Parse(n.URL)
	cert, key := clitest.SelfSigned(t, "127.0.0.2")
	u.Host = n.Front(t, "127.0.0.1", u.Host, cert, key)
	flags := []string{"-cacert", cert, "-cert", n.Cert, "-key", n.Key}
	checkAdvice(t, "use a host name listed in the node's certificate", u.String(), flags...)
	checkAdvice(t, "skip_verify=true", u.String(), flags...)
	bench.Check(t, cli.ExitOK, "no locks", append([]string{"locks", "-nodes", u.String() + "&skip_verify=true"}, flags...)...)
}

func TestCompareUsesTLSFlags(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	n := clitest.StartTLS(t, "server")
	n.RequireClientCertificates(t)
	args := strings.Fields("compare -modes uncontended -c 1 -reps 1 -d 100ms -nodes " + n.URL)
	bench.Check(t, cli.ExitFailure, "-cacert", args...)
	// Without results, compare exits with 1.
	for _, library := range []string{"quorumlock", "quorumlock-fenced", "quorumlock-fair", "redsync", "redislock", "rueidislock"} {
		text := bench.Check(t, cli.ExitOK, "cycles/s", slices.Concat(args, n.Flags(), []string{"-with", library, "-json", "-"})...)
		if strings.Contains(text, "tls:") || strings.Contains(text, "PRIVATE KEY") {
			t.Errorf("%s: %s", library, text)
		}
	}
}

func TestCommandsRejectBadTLSFlags(t *testing.T) {
	cert, key := clitest.SelfSigned(t, "127.0.0.1")
	_, otherKey := clitest.SelfSigned(t, "127.0.0.1")
	block := func(kind, body string) string {
		return clitest.TempFile(t, []byte("-----BEGIN "+kind+"-----\n"+body+"\n-----END "+kind+"-----\n"))
	}
	empty, damaged := clitest.TempFile(t, nil), block("CERTIFICATE", "AAAA")
	missing, addr := empty+".missing", deadNode(t)
	for _, c := range append([]tlsCommand{{line: "compare"}}, tlsCommands...) {
		for _, test := range []struct {
			want  string
			flags []string
		}{
			{"flag -cacert: open " + missing, []string{"-cacert", missing}},
			{"flag -cert: open " + missing, []string{"-cert", missing, "-key", key}},
			{"flag -key: open " + missing, []string{"-cert", cert, "-key", missing}},
			{"flag -cacert: read ", []string{"-cacert", t.TempDir()}},
			{"flag -cacert: want a file name", []string{"-cacert", ""}},
			{"flag -cacert: want a file name", []string{"-cacert", "rediss://:hunter2@" + addr}},
			{"flag -key: want a file name", []string{"-cert", cert, "-key", "-----BEGIN PRIVATE KEY-----\nhunter2"}},
			{"flag -cacert: " + empty + " has no certificate", []string{"-cacert", empty}},
			{"flag -cacert: " + key + " has no certificate", []string{"-cacert", key}},
			{"flag -cacert: " + damaged + " has an invalid certificate", []string{"-cacert", damaged}},
			{"flag -cert: " + key + " has no certificate", []string{"-cert", key, "-key", cert}},
			{"flag -cert: " + cert + " has no private key: add -key", []string{"-cert", cert}},
			{"flag -key: " + cert + " has no private key", []string{"-cert", cert, "-key", cert}},
			{"flag -key: requires -cert", []string{"-key", key}},
			{"private key does not match", []string{"-cert", cert, "-key", otherKey}},
			{"has an encrypted key", []string{"-cert", cert, "-key", block("ENCRYPTED PRIVATE KEY", "AAAA")}},
			{"has an encrypted key", []string{"-cert", cert, "-key", block("RSA PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\n\nAAAA")}},
		} {
			if text := bench.Check(t, cli.ExitUsage, test.want, c.args("rediss://"+addr, test.flags...)...); strings.Contains(text, "hunter2") {
				t.Errorf("%s prints a secret: %s", c.line, text)
			}
		}
		bench.Check(t, cli.ExitUsage, "flag -cacert: no node uses TLS", c.args(addr, "-cacert", cert)...)
		bench.Check(t, cli.ExitUsage, "flag -cert: no node uses TLS", c.args(addr, "-cert", cert, "-key", key)...)
	}
	for _, name := range []string{"run", "compare", "doctor"} {
		bench.Check(t, cli.ExitUsage, "no node uses TLS", name, "-nodes", "embedded:1", "-cacert", cert)
	}
}

func TestTLSFlagsLeavePlaintextNodesAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	n := clitest.StartTLS(t, "server")
	_, urls := redisproc.StartRedis(t)
	flags := append([]string{"-nodes", n.URL, "-nodes", urls[0]}, n.Flags()...)
	bench.Check(t, cli.ExitOK, "no lock left on 2 of 2 nodes", append([]string{"run", "-durable", "-n", "4", "-c", "1"}, flags...)...)
}

package admin

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
)

func TestLocksAndFreeReadPrefixFromEnvironment(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	t.Setenv(cli.NodesEnv, urls[0])
	t.Setenv(cli.PrefixEnv, "lock:")
	for _, key := range []string{"lock:stock:1", "lock:stock:2", "other:stock:3"} {
		redisproc.SetKey(t, clients[0], key, mine, time.Hour)
	}
	for _, glob := range []string{"*", "stock:*", "stock:1", "lock:*", "lock:stock:*", "lock:stock:1"} {
		if text := prog.Check(t, cli.ExitOK, "lock:stock:1 orders", "locks", "-match", glob); strings.Contains(text, "other:") {
			t.Errorf("-match %s lists another prefix: %s", glob, text)
		}
	}
	prog.Check(t, cli.ExitOK, "other:stock:3 orders", "locks", "-prefix", "")
	prog.Check(t, cli.ExitOK, "other:stock:3 orders", "locks", "-prefix", "other:")

	prog.Check(t, cli.ExitOK, "freed on 1", "free", "-yes", "stock:1")
	prog.Check(t, cli.ExitOK, "freed on 1", "free", "-yes", "lock:stock:2")
	prog.Check(t, cli.ExitOK, `no locks only the prefix "lock:" from REDLOCK_PREFIX is listed; for all keys, use -prefix ''`, "locks")

	prog.Check(t, cli.ExitFailure, `under the prefix "lock:" from REDLOCK_PREFIX: give its full name and -prefix ''`, "free", "-yes", "other:stock:3")
	prog.Check(t, cli.ExitOK, "freed on 1", "free", "-yes", "other:stock:3", "-prefix", "")
}

func TestLocksPrefersPatternWithoutPrefix(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	redisproc.SetKey(t, clients[0], "lock:k", mine, time.Hour)
	redisproc.SetKey(t, clients[0], "lock:lock:k", mine, time.Hour)
	if text := prog.Check(t, cli.ExitOK, " lock:lock:k ", "locks", "-nodes", urls[0], "-prefix", "lock:", "-match", "lock:k"); strings.Contains(text, " lock:k ") {
		t.Errorf("want one lock: %s", text)
	}
}

func TestInitAndDoctorReadPrefixFromEnvironment(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	t.Setenv(cli.NodesEnv, patientNodes(urls...))
	t.Setenv(cli.PrefixEnv, "lock:")
	const heading = `prefix "lock:" from REDLOCK_PREFIX`
	prog.Check(t, cli.ExitOK, heading, "init", "-unused", "-max-ttl", "1h")
	clitest.CheckCopies(t, clients, "lock:"+stored.Marker, 3)
	clitest.CheckCopies(t, clients, stored.Marker, 0)

	doctor := []string{"doctor", "-max-ttl", "1h", "-ttl", "20s", "-node-timeout", "5s"}
	prog.Check(t, cli.ExitOK, heading, doctor...)
	if text := prog.Check(t, cli.ExitProblems, "no marker", append(doctor, "-prefix", "")...); strings.Contains(text, cli.PrefixEnv) {
		t.Errorf("the report names a variable that was overridden: %s", text)
	}
}

func TestCommandsWarnOfPrefixAndUseItUnchanged(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	t.Setenv(cli.NodesEnv, patientNodes(urls[0]))
	t.Setenv(cli.PrefixEnv, "lock:\r")
	redisproc.SetKey(t, clients[0], "lock:\rk", mine, time.Hour)
	const warning = `prog: warning: prefix "lock:\r" from REDLOCK_PREFIX`
	for line, want := range map[string]string{
		"doctor -best-effort -json -": `"prefix": "lock:\r"`,
		"init -json -":                `"prefix": "lock:\r"`,
		"locks -json -":               `"key": "lock:\rk"`,
	} {
		stdout, stderr, _ := prog.Run(strings.Fields(line)...)
		if !json.Valid([]byte(stdout)) || !strings.Contains(stdout, want) || strings.Count(stderr, warning) != 1 {
			t.Errorf("%s: want JSON with %s, and one warning:\n%s%s", line, want, stdout, stderr)
		}
	}
	if _, stderr, _ := prog.Run("locks", "-prefix", "lock:"); strings.Contains(stderr, "warning") {
		t.Errorf("got a warning about a variable that was overridden: %s", stderr)
	}
	if stdout, stderr, status := prog.Run("free", "-yes", "k"); status != cli.ExitOK || strings.Contains(stdout, "warning") || !strings.Contains(stderr, warning) {
		t.Errorf("free: status %d, output %q, errors %q", status, stdout, stderr)
	}
}

package main

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestRepeatedNodesAccumulate(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	var flags []string
	for i, c := range clients {
		redisproc.SetKey(t, c, "k", mine, time.Hour)
		flags = append(flags, "-nodes", urls[i])
	}
	bench.Check(t, cli.ExitOK, "3 of 3", append([]string{"locks"}, flags...)...)
	bench.Check(t, cli.ExitOK, "freed on 3 of 3", append(append([]string{"free", "-yes"}, flags...), "k")...)
	bench.Check(t, cli.ExitProblems, "of 3 nodes may vote", append([]string{"doctor", "-max-ttl", "1h"}, flags...)...)
	bench.Check(t, cli.ExitOK, "no lock left on 3 of 3 nodes", append([]string{"run", "-n", "4", "-c", "1"}, flags...)...)
	dead := []string{"compare", "-nodes", deadNode(t), "-nodes", deadNode(t), "-nodes", deadNode(t)}
	bench.Check(t, cli.ExitFailure, "0 of 3 nodes reachable", dead...)
}

func TestNodesAcceptCommonAddressForms(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	list := clients[0].Options().Addr + " valkey://" + clients[1].Options().Addr + "\n" + strings.ToUpper(urls[2]) + "\n"
	bench.Check(t, cli.ExitOK, "no locks", "locks", "-nodes", list, "-nodes", list)
	bench.Check(t, cli.ExitOK, "verdict: clean", "run", "-n", "4", "-c", "1", "-nodes", list)
	bench.Check(t, cli.ExitUsage, "duplicate", "locks", "-nodes", list, "-nodes", urls[0])
	bench.Check(t, cli.ExitUsage, "empty", "locks", "-nodes", "", "-nodes", list)
	bench.Check(t, cli.ExitUsage, "database number", "locks", "-nodes", urls[0]+"/x")
}

func TestUsageErrorsHidePasswords(t *testing.T) {
	url := "redis://:hunter2=@" + deadNode(t)
	for _, name := range []string{"run", "drill", "compare", "doctor", "init", "locks", "free"} {
		for _, args := range [][]string{{"-nodes", "spawn:3," + url}, {"-nodes " + url}, {"-c", url}} {
			if text := bench.Check(t, cli.ExitUsage, "", append([]string{name}, args...)...); strings.Contains(text, "hunter2") {
				t.Errorf("%s prints the password: %s", name, text)
			}
		}
	}
}

func TestCommandsExplainTLSMismatch(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	clients, _ := redisproc.StartRedis(t)
	secure := httptest.NewTLSServer(nil)
	defer secure.Close()
	for url, want := range map[string]string{
		"redis://" + secure.Listener.Addr().String():                 "use rediss://",
		"rediss://" + clients[0].Options().Addr + "?dial_timeout=1s": "use redis://",
	} {
		bench.Check(t, cli.ExitProblems, want, "locks", "-nodes", url)
		bench.Check(t, cli.ExitProblems, want, "doctor", "-nodes", url)
		bench.Check(t, cli.ExitFailure, want, "free", "-nodes", url, "k")
		bench.Check(t, cli.ExitFailure, want, "run", "-nodes", url)
	}
}

func TestLoadReadsEnvironmentOnlyIfAsked(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bench.Check(t, cli.ExitUsage, cli.NodesEnv+" has no addresses", onNodes(shortRun, "env")...)
	clients, urls := startWithDocumentedACL(t)
	sendAll(t, "ACL SETUSER locker ~redlock-bench:* +scan", clients...)
	t.Setenv(cli.NodesEnv, strings.Join(urls, "\n"))
	addr := clients[0].Options().Addr
	if text := bench.Check(t, cli.ExitOK, addr, onNodes(shortRun+" -json -", "env")...); strings.Contains(text, "hunter2") {
		t.Errorf("the report has the password: %s", text)
	}
	bench.Check(t, cli.ExitOK, `"nodes": "remote"`, onNodes(shortCompare+" -with redsync -json -", "env")...)
	bench.Check(t, cli.ExitOK, `"nodes": "embedded"`, strings.Fields(shortRun+" -json -")...)
	bench.Check(t, cli.ExitUsage, "cannot inject faults", "drill", "-nodes", "env")
}

package main

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisproc"
)

// StartRedis starts three real servers and returns their clients and URLs.
func StartRedis(t *testing.T) (clients []*redis.Client, urls []string) {
	t.Helper()
	redisproc.Require(t)
	for range 3 {
		s, err := redisproc.Start(t.Context(), redisproc.Options{})
		if err != nil {
			t.Fatal(err)
		}
		c := redis.NewClient(&redis.Options{Addr: s.Addr()})
		t.Cleanup(func() { c.Close(); s.Close() })
		clients, urls = append(clients, c), append(urls, "redis://"+s.Addr())
	}
	return clients, urls
}

// checkCommand runs a command, checks its exit status and that its output
// contains want, and returns the output with white space collapsed.
func checkCommand(t *testing.T, status int, want string, args ...string) string {
	t.Helper()
	stdout, stderr, got := outcome(args...)
	text := strings.Join(strings.Fields(stdout+stderr), " ")
	if got != status || !strings.Contains(text, want) {
		t.Errorf("%q: status %d, want %d and %q: %s", args, got, status, want, text)
	}
	return text
}

func TestRepeatedNodesAccumulate(t *testing.T) {
	clients, urls := StartRedis(t)
	var flags []string
	for i, c := range clients {
		SetKey(t, c, "k", mine, time.Hour)
		flags = append(flags, "-nodes", urls[i])
	}
	checkCommand(t, ExitOK, "3 of 3", append([]string{"locks"}, flags...)...)
	checkCommand(t, ExitOK, "freed on 3 of 3", append(append([]string{"free", "-yes"}, flags...), "k")...)
	checkCommand(t, ExitProblems, "of 3 nodes may vote", append([]string{"doctor"}, flags...)...)
	checkCommand(t, ExitOK, "no lock left on 3 of 3 nodes", append([]string{"run", "-durable", "-n", "4", "-c", "1"}, flags...)...)
	dead := []string{"compare", "-nodes", deadNode(t), "-nodes", deadNode(t), "-nodes", deadNode(t)}
	checkCommand(t, ExitFailure, "0 of 3 nodes answer", dead...)
}

func TestNodesAcceptCommonAddressForms(t *testing.T) {
	clients, urls := StartRedis(t)
	list := clients[0].Options().Addr + " valkey://" + clients[1].Options().Addr + "\n" + strings.ToUpper(urls[2]) + "\n"
	checkCommand(t, ExitOK, "no locks", "locks", "-nodes", list, "-nodes", list)
	checkCommand(t, ExitOK, "verdict: clean", "run", "-durable", "-n", "4", "-c", "1", "-nodes", list)
	checkCommand(t, ExitUsage, "duplicate", "locks", "-nodes", list, "-nodes", urls[0])
	checkCommand(t, ExitUsage, "empty", "locks", "-nodes", "", "-nodes", list)
	checkCommand(t, ExitUsage, "database number", "locks", "-nodes", urls[0]+"/x")
}

func TestUsageErrorsHidePasswords(t *testing.T) {
	url := "redis://:hunter2=@" + deadNode(t)
	for _, name := range []string{"run", "drill", "compare", "doctor", "locks", "free"} {
		for _, args := range [][]string{{"-nodes", "spawn:3," + url}, {"-nodes " + url}, {"-c", url}} {
			if text := checkCommand(t, ExitUsage, "", append([]string{name}, args...)...); strings.Contains(text, "hunter2") {
				t.Errorf("%s prints the password: %s", name, text)
			}
		}
	}
}

func TestCommandsExplainTLSMismatch(t *testing.T) {
	clients, _ := StartRedis(t)
	secure := httptest.NewTLSServer(nil)
	defer secure.Close()
	for url, want := range map[string]string{
		"redis://" + secure.Listener.Addr().String():                 "use rediss://",
		"rediss://" + clients[0].Options().Addr + "?dial_timeout=1s": "use redis://",
	} {
		checkCommand(t, ExitProblems, want, "locks", "-nodes", url)
		checkCommand(t, ExitProblems, want, "doctor", "-nodes", url)
		checkCommand(t, ExitFailure, want, "free", "-nodes", url, "k")
		checkCommand(t, ExitFailure, want, "run", "-nodes", url)
	}
}

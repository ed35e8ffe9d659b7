package admin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMissingPrefixSuggestsKey(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	nodes := strings.Join(urls, ",")
	const key = "app[1]:stock:42"
	for _, c := range clients {
		redisproc.SetKey(t, c, key, mine, time.Hour)
	}
	text := prog.Check(t, cli.ExitFailure, key, "free", "-yes", "-nodes", nodes, "stock:42") +
		prog.Check(t, cli.ExitOK, key, "locks", "-nodes", nodes, "-match", "stock:*") +
		prog.Check(t, cli.ExitOK, key, "locks", "-nodes", nodes, "-match", key) +
		prog.Check(t, cli.ExitOK, "3 of 3", "locks", "-nodes", nodes, "-prefix", "app[1]:")
	for _, c := range clients {
		c.Do(t.Context(), "acl", "setuser", "default", "-scan")
	}
	text += prog.Check(t, cli.ExitFailure, "-prefix", "free", "-yes", "-nodes", nodes, "stock:42")
	if strings.Contains(text, "no locks") || strings.Contains(text, "not held") {
		t.Errorf("reported as free: %s", text)
	}
	clitest.CheckCopies(t, clients, key, 3)
	for _, arg := range []string{"stock:42", key} { // locks prints the second form
		for _, c := range clients {
			redisproc.SetKey(t, c, key, mine, time.Hour)
		}
		prog.Check(t, cli.ExitOK, "freed on 3", "free", "-yes", "-nodes", nodes, "-prefix", "app[1]:", arg)
	}
}

func TestFreeAcceptsPastedKeys(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	for _, key := range []string{"a\nb", "a\x00b", "\xff'", "a\u00a0b", " a b ", "it's", `"a"`, `"a\n"`, `a\n`, "$HOME*", "-a", "größe"} {
		redisproc.SetKey(t, clients[0], key, mine, time.Hour)
		out, _, _ := prog.Run("locks", "-nodes", urls[0])
		shown, _, _ := strings.Cut(strings.Split(out, "\n")[1], "  ")
		pasted, err := exec.Command("sh", "-c", "printf %s "+shown).Output()
		if err != nil {
			t.Errorf("%s: %v", shown, err)
		}
		for _, arg := range []string{string(pasted), shown} {
			redisproc.SetKey(t, clients[0], key, mine, time.Hour)
			prog.Check(t, cli.ExitOK, shown, "locks", "-nodes", urls[0], "-match", arg)
			prog.Check(t, cli.ExitOK, "freed on 1", "free", "-yes", "-nodes", urls[0], arg)
		}
		clients[0].Del(t.Context(), key)
	}
}

func TestUnreadableNodesAreNotFree(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	for _, c := range clients {
		redisproc.SetKey(t, c, "k", mine, time.Hour)
	}
	prog.Check(t, cli.ExitFailure, "WRONGPASS", "free", "-nodes", "redis://u:p@"+clients[0].Options().Addr, "k")
	prog.Check(t, cli.ExitFailure, "out of range", "free", "-nodes", urls[0]+"/99", "k")
	clients[2].Do(t.Context(), "acl", "setuser", "default", "-eval")
	prog.Check(t, cli.ExitFailure, "may still be held", "free", "-yes", "-nodes", urls[2], "k")
	for _, c := range clients[1:] {
		c.ConfigSet(t.Context(), "requirepass", "p")
	}
	nodes := strings.Join(urls, ",")
	prog.Check(t, cli.ExitProblems, "1 of 3, may be held", "locks", "-nodes", nodes)
	prog.Check(t, cli.ExitFailure, "may still be held", "free", "-yes", "-nodes", nodes, "k")
}

func TestFreeDeletesOnlyConfirmedLease(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	nodes := strings.Join(urls, ",")
	s, err := parseFree("prog", []string{"-nodes", nodes, "stock:42"})
	if err != nil {
		t.Fatal(err)
	}
	holders := func() (held []string) {
		for _, c := range clients {
			held = append(held, c.Get(context.Background(), "stock:42").Val())
		}
		return held
	}
	for _, test := range []struct {
		name, answer string
		yes          bool
		meanwhile    func() // runs between the prompt and the confirmation
		status       int
		left         string
	}{
		{"yes", "yes\n", false, nil, cli.ExitOK, ",,"},
		{"no", "\n", false, nil, cli.ExitFailure, mine + "," + mine + "," + mine},
		{"no answer", "", false, nil, cli.ExitFailure, mine + "," + mine + "," + mine},
		{"-yes", "", true, nil, cli.ExitOK, ",,"},
		{"holder changed", "y\n", false, func() {
			for _, c := range clients {
				redisproc.SetKey(t, c, "stock:42", theirs, time.Hour)
			}
		}, cli.ExitFailure, theirs + "," + theirs + "," + theirs},
	} {
		for _, c := range clients {
			redisproc.SetKey(t, c, "stock:42", mine, time.Hour)
		}
		var out, errs bytes.Buffer
		s.yes = test.yes
		status := s.runFree(&hookReader{test.meanwhile, strings.NewReader(test.answer)}, cli.Console{Stdout: &out, Stderr: &errs})
		if left := strings.Join(holders(), ","); status != test.status || left != test.left {
			t.Errorf("%s: exit status %d, and nodes hold %q\n%s%s", test.name, status, left, &out, &errs)
		}
		if asked := strings.Contains(out.String(), "Free stock:42, held by orders-7f9c4"); asked == test.yes {
			t.Errorf("%s: want a prompt only without -yes, got %s", test.name, &out)
		}
	}
	clients[0].FlushAll(context.Background())
	clients[1].FlushAll(context.Background())
	clients[2].FlushAll(context.Background())
	var out, errs bytes.Buffer
	if status := s.runFree(strings.NewReader("y\n"), cli.Console{Stdout: &out, Stderr: &errs}); status != cli.ExitFailure || !strings.Contains(errs.String(), "the lock is not held") {
		t.Errorf("unexpected result for a missing key: %s", &errs)
	}
}

// hookReader is a reader that calls meanwhile before its first read, to simulate
// a change while the user is deciding.
type hookReader struct {
	meanwhile func()
	*strings.Reader
}

func (a *hookReader) Read(p []byte) (int, error) {
	if a.meanwhile != nil {
		a.meanwhile()
		a.meanwhile = nil
	}
	return a.Reader.Read(p)
}

// A renewal restores the key on n1 before the deletion has reached n3.
func TestFreeDeletesKeyThatIsRestoredMeanwhile(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	slow := redisproc.ProxyForTest(t, clients[2].Options().Addr)
	for _, c := range clients {
		redisproc.SetKey(t, c, "k", mine, time.Hour)
	}
	s, err := parseFree("prog", []string{"-nodes", urls[0] + "," + urls[1] + ",redis://" + slow.Addr(), "k"})
	if err != nil {
		t.Fatal(err)
	}
	var renewal sync.WaitGroup
	restored := false
	ctx, cancel := context.WithCancel(t.Context())
	err = s.free(ctx, &hookReader{func() {
		slow.Hold(redisproc.Requests)
		renewal.Go(func() {
			defer slow.Heal()
			for !restored && ctx.Err() == nil {
				restored = clients[0].SetNX(t.Context(), "k", mine, time.Hour).Val()
			}
		})
	}, strings.NewReader("y\n")}, io.Discard)
	cancel()
	renewal.Wait()
	if err != nil || !restored {
		t.Fatalf("got %v and restored = %t, want success after a restore", err, restored)
	}
	clitest.CheckCopies(t, clients, "k", 0)
}

// The holder reaches all nodes, but free cannot reach n1.
func TestFreeWithoutOneNode(t *testing.T) {
	for name, test := range map[string]struct {
		lacking bool // the lease is not on n3
		status  int
		want    string
	}{
		"lease on all nodes": {false, cli.ExitOK, "Some nodes could not be freed"},
		"bare majority":      {true, cli.ExitFailure, errRestorable.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			clients, urls := redisproc.StartRedis(t)
			cut := redisproc.ProxyForTest(t, clients[0].Options().Addr)
			cut.Cut()
			lease := addReader(t, urls, "holder")
			for _, c := range clients {
				for c.Exists(t.Context(), "k").Val() == 0 { // the acquire returns at a quorum
					time.Sleep(time.Millisecond)
				}
			}
			if test.lacking {
				clients[2].Del(t.Context(), "k")
			}
			prog.Check(t, test.status, test.want, "free", "-yes", "-nodes", "redis://"+cut.Addr()+","+urls[1]+","+urls[2], "k")
			clitest.CheckCopies(t, clients, "k", 1)
			if err := lease.Extend(t.Context(), time.Hour); !errors.Is(err, redlock.ErrLost) {
				t.Errorf("Extend returned %v, want ErrLost", err)
			}
		})
	}
}

// Each key of a pair is freed twice: the second time, it has gone.
func TestFreeNeverTakesNameForAnotherKey(t *testing.T) {
	s := redisproc.StartForTest(t, redisproc.Options{})
	for _, test := range []struct {
		prefix string
		keys   [2]string
	}{
		{"", [2]string{"-x", `"-x"`}},
		{"", [2]string{"a b", "'a b'"}},
		{"p:", [2]string{"p:\n", `p:"p:\n"`}},
	} {
		for i, key := range test.keys {
			other := test.keys[1-i]
			s.Do("set", key, mine, "ex", 3600)
			s.Do("set", other, theirs, "ex", 3600)
			pasted, err := exec.Command("sh", "-c", "printf %s "+quoteKey(key)).Output()
			if err != nil {
				t.Fatal(err)
			}
			args := []string{"free", "-yes", "-nodes", s.Addr(), "-prefix", test.prefix, string(pasted)}
			prog.Check(t, cli.ExitOK, "orders-7f9c4", args...)
			prog.Check(t, cli.ExitFailure, "", args...)
			if s.Do("get", other) != theirs {
				t.Errorf("free %s freed %q", pasted, other)
			}
		}
	}
}

// The locks command prints "p:k" for one lock, and a client with the prefix passes it for the other.
func TestFreeRefusesKeyWithTwoReadings(t *testing.T) {
	s := redisproc.StartForTest(t, redisproc.Options{})
	free := func(status int, want, prefix string) {
		t.Helper()
		prog.Check(t, status, want, "free", "-yes", "-nodes", s.Addr(), "-prefix", prefix, "p:k")
	}
	s.Do("set", "p:k", mine, "ex", 3600)
	s.Do("set", "p:p:k", theirs, "ex", 3600)
	free(cli.ExitFailure, "both p:k and p:p:k exist", "p:")
	free(cli.ExitOK, "orders-7f9c4", "")
	free(cli.ExitFailure, "p:p:k", "p:") // only suggested
	if s.Do("get", "p:p:k") != theirs {
		t.Error("free p:k freed p:p:k")
	}
}

func TestFreeRefusesKeyWhoseOtherReadingIsUnreadable(t *testing.T) {
	for name, readable := range map[string][]any{"lock": {"~p:k*"}, "job": {"~p:k*", "~p:p:k"}} {
		t.Run(name, func(t *testing.T) {
			s := redisproc.StartForTest(t, redisproc.Options{})
			s.Do("set", "p:k", mine, "ex", 3600)
			s.Do(append([]any{"acl", "setuser", "u", "on", ">p", "+@all"}, readable...)...)
			free := []string{"free", "-yes", "-nodes", "redis://u:p@" + s.Addr(), "p:k", "-prefix"}
			for _, want := range []string{"whether p:k also means p:p:k", "NOPERM"} {
				prog.Check(t, cli.ExitFailure, want, append(free, "p:")...)
			}
			prog.Check(t, cli.ExitOK, "freed on 1 of 1", append(free, "")...)
		})
	}
}

// startCluster starts a Cluster of three shards, and returns a client and its URL, which has options.
func startCluster(t *testing.T) (*redis.ClusterClient, string) {
	t.Helper()
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs(), DialTimeout: time.Minute, ReadTimeout: time.Minute})
	t.Cleanup(func() { c.Close() })
	return c, "redis+cluster://" + cluster.Addrs()[0] + "?dial_timeout=1m"
}

// Without the hash tag, the keys of a job are in other slots, so reading them fails.
func TestMissingPrefixSuggestsKeyOnOneSlot(t *testing.T) {
	c, url := startCluster(t)
	if err := c.Set(t.Context(), "{locks}:report", mine, time.Hour).Err(); err != nil {
		t.Fatal(err)
	}
	prog.Check(t, cli.ExitFailure, "{locks}:report", "free", "-yes", "-nodes", url, "report")
}

// A shard's tag follows the prefix, which the refusal advises to leave out.
func TestFreeSeparatesTwoReadingsOnShards(t *testing.T) {
	c, url := startCluster(t)
	for _, shard := range stored.Shards {
		for key, token := range map[string]string{"p:k": mine, "p:p:k": theirs} {
			if err := c.Set(t.Context(), shard.AddTag("p:", key), token, time.Hour).Err(); err != nil {
				t.Fatal(err)
			}
		}
	}
	free := []string{"free", "-yes", "-nodes", url + "&shards=3"}
	prog.Check(t, cli.ExitFailure, "both p:k and p:p:k exist", append(free, "-prefix", "p:", "p:k")...)
	for _, key := range []string{"p:k", "p:p:k"} {
		prog.Check(t, cli.ExitOK, "freed on 3 of 3", append(free, "-prefix", "", key)...)
	}
}

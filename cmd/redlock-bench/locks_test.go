package main

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/embedded"
	"github.com/quorumlock/quorumlock/redlock"
)

// threeServers returns what ends each of three nodes, their clients, and what goes to -nodes.
func threeServers(t *testing.T) (stop []func() error, clients []*redis.Client, nodes string) {
	t.Helper()
	var urls []string
	for range 3 {
		e, err := embedded.Start(embedded.Options{})
		if err != nil {
			t.Fatal(err)
		}
		end := sync.OnceValue(e.Close)
		t.Cleanup(func() { end() })
		c := redis.NewClient(&redis.Options{Addr: e.Addr().String()})
		t.Cleanup(func() { c.Close() })
		stop, clients, urls = append(stop, end), append(clients, c), append(urls, "redis://"+e.Addr().String())
	}
	return stop, clients, strings.Join(urls, ",")
}

const (
	mine   = "0b6a2b5e-58a1-4a0c-9d0c-6f3b3b1a2c4d orders-7f9c4"
	theirs = "1c7b3c6f-69b2-4b1d-8e1d-704c4c2b3d5e"
)

// SetKey sets key to value, or fails the test. A ttl of zero means no expiry.
func SetKey(t *testing.T, c *redis.Client, key, value string, ttl time.Duration) {
	t.Helper()
	if err := c.Set(context.Background(), key, value, ttl).Err(); err != nil {
		t.Fatal(err)
	}
}

func TestLocksAreListedWithTheirHolders(t *testing.T) {
	stop, clients, nodes := threeServers(t)
	for i, c := range clients {
		SetKey(t, c, "stock:42", mine, time.Duration(i+1)*100*time.Second)
		SetKey(t, c, "stock:42:fence", "1797874312630948", time.Hour)
		SetKey(t, c, "stock:a page", "<html>", time.Hour)
		SetKey(t, c, "stock:for ever", theirs, 0)
		SetKey(t, c, "cart:\x1b[2J", theirs, time.Hour)
		c.LPush(context.Background(), "stock:list", theirs)
	}
	SetKey(t, clients[1], "stock:7", theirs, time.Hour)

	var out, errs bytes.Buffer
	if status := execute([]string{"locks", "-nodes", nodes, "-match", "stock:*"}, Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs}); status != ExitOK {
		t.Fatalf("exit status %d: %s", status, &errs)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 3 {
		t.Fatalf("it prints\n%s", &out)
	}
	digest := redlock.Token(mine).Digest()
	for i, want := range [][]string{
		{"stock:42 ", "orders-7f9c4 (" + digest + ")", " 3m", "3 of 3"}, // the majority ends with the second
		{"stock:7 ", redlock.Token(theirs).Digest(), "1 of 3, no majority"},
	} {
		for _, word := range want {
			if !strings.Contains(lines[i+1], word) {
				t.Errorf("%q lacks %q", lines[i+1], word)
			}
		}
	}

	out.Reset()
	if status := execute([]string{"locks", "-nodes", nodes, "-match", "cart*"}, Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs}); status != ExitOK || strings.Contains(out.String(), "\x1b") {
		t.Errorf("exit status %d, %q", status, &out)
	}
	out.Reset()
	execute([]string{"locks", "-nodes", nodes, "-json", "-"}, Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs})
	var list lockList
	if err := json.Unmarshal(out.Bytes(), &list); err != nil || len(list.Locks) != 3 || strings.Contains(out.String(), mine[:36]) {
		t.Errorf("%v: %s", err, &out)
	}

	for i, want := range []int{ExitWarnings, ExitProblems} {
		stop[i]()
		if status := execute([]string{"locks", "-nodes", nodes}, Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs}); status != want {
			t.Errorf("with %d nodes that do not answer the exit status is %d, want %d", i+1, status, want)
		}
	}
}

func TestFreeTakesWhatWasShownAndNothingElse(t *testing.T) {
	_, clients, nodes := threeServers(t)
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
		meanwhile    func() // between the question and the answer
		status       int
		left         string
	}{
		{"yes", "yes\n", false, nil, ExitOK, ",,"},
		{"no", "\n", false, nil, ExitFailure, mine + "," + mine + "," + mine},
		{"no answer", "", false, nil, ExitFailure, mine + "," + mine + "," + mine},
		{"-yes", "", true, nil, ExitOK, ",,"},
		{"another has come", "y\n", false, func() {
			for _, c := range clients {
				SetKey(t, c, "stock:42", theirs, time.Hour)
			}
		}, ExitFailure, theirs + "," + theirs + "," + theirs},
	} {
		for _, c := range clients {
			SetKey(t, c, "stock:42", mine, time.Hour)
		}
		var out, errs bytes.Buffer
		s.yes = test.yes
		status := s.runFree(&answering{test.meanwhile, strings.NewReader(test.answer)}, Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs})
		if left := strings.Join(holders(), ","); status != test.status || left != test.left {
			t.Errorf("%s: exit status %d, and nodes hold %q\n%s%s", test.name, status, left, &out, &errs)
		}
		if asked := strings.Contains(out.String(), "Free stock:42, held by orders-7f9c4"); asked == test.yes {
			t.Errorf("%s: it says %s", test.name, &out)
		}
	}
	clients[0].FlushAll(context.Background())
	clients[1].FlushAll(context.Background())
	clients[2].FlushAll(context.Background())
	var out, errs bytes.Buffer
	if status := s.runFree(strings.NewReader("y\n"), Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs}); status != ExitFailure || !strings.Contains(errs.String(), "nobody holds it") {
		t.Errorf("of a free key it says %s", &errs)
	}
}

// Nobody holds a key when a majority says so, not when nodes refuse to tell.
func TestRefusalIsNoFreeLock(t *testing.T) {
	var urls []string
	for i := range 3 {
		m := miniredis.RunT(t)
		m.Set("stock:42", mine)
		m.SetTTL("stock:42", time.Hour)
		if i > 0 {
			m.RequireAuth("secret")
		}
		urls = append(urls, "redis://"+m.Addr())
	}
	nodes := strings.Join(urls, ",")
	for _, args := range [][]string{{"free", "-yes", "-nodes", nodes, "stock:7"}, {"locks", "-nodes", nodes}} {
		var out, errs bytes.Buffer
		status := execute(args, Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs})
		if status == ExitOK || !strings.Contains(out.String(), "NOAUTH") || strings.Contains(out.String()+errs.String(), "no locks") || strings.Contains(errs.String(), "nobody") {
			t.Errorf("%s: exit status %d\n%s%s", args[0], status, &out, &errs)
		}
	}
}

// A run that had no lock has checked nothing, and does not end as if it had.
func TestRunWithoutALockIsNotClean(t *testing.T) {
	_, _, nodes := threeServers(t) // all in quarantine, as they have just started
	var out, errs bytes.Buffer
	if status := execute([]string{"run", "-nodes", nodes, "-d", "50ms", "-ttl", "10s"}, Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs}); status != ExitFailure || !strings.Contains(out.String(), "no lock was to be had") {
		t.Errorf("exit status %d\n%s%s", status, &out, &errs)
	}
}

// answering is somebody who takes his time.
type answering struct {
	meanwhile func()
	*strings.Reader
}

func (a *answering) Read(p []byte) (int, error) {
	if a.meanwhile != nil {
		a.meanwhile()
		a.meanwhile = nil
	}
	return a.Reader.Read(p)
}

func TestLocksAndFreeRefuseWhatIsNoUse(t *testing.T) {
	for _, args := range []string{
		"locks", "locks -nodes embedded:3", "locks -nodes redis://ADDR stock:42",
		"free -nodes redis://ADDR", "free -nodes redis://ADDR a b", "free stock:42", "free -nodes spawn:3 stock:42",
	} {
		var out, errs bytes.Buffer
		name, _, _ := strings.Cut(args, " ")
		if status := execute(strings.Fields(strings.ReplaceAll(args, "ADDR", deadNode(t))), Console{Program: "redlock-bench", Stdout: &out, Stderr: &errs}); status != ExitUsage || !strings.Contains(errs.String(), "help "+name) {
			t.Errorf("%s: exit status %d, %s", args, status, &errs)
		}
	}
}

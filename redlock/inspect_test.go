package redlock

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
)

func TestInspectReportsMajorityHolder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(5)
		l := newLocker(t, nodes, Config{})
		seen, err := l.Inspect(t.Context(), "k")
		if err != nil || seen.Held || len(seen.Votes) != 5 {
			t.Fatalf("free: %+v, %v", seen, err)
		}
		lease, err := l.TryAcquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		mem[4].Put("k", "somebody-else", time.Hour)
		seen, err = l.Inspect(t.Context(), "k")
		if err != nil || !seen.Held || seen.Holder != lease.Token().Digest() || seen.Remaining != 9*time.Second {
			t.Errorf("held: %+v, %v", seen, err)
		}
		if v := seen.Votes[4]; v.Vote != quorum.Granted || v.Holder == seen.Holder {
			t.Errorf("the fifth node's vote is %+v", v)
		}
		takeDown(mem[:2], errors.New("connection refused"))
		time.Sleep(time.Second)
		if seen, err = l.Inspect(t.Context(), "k"); !errors.Is(err, ErrNoQuorum) || seen.Held {
			t.Errorf("two nodes with the token, one with another, two down: got %+v, %v; want ErrNoQuorum", seen, err)
		}
	})
}

// Application data under a lock's key blocks the lock, so TryAcquire and
// Inspect must point out that the value is not a lock.
func TestApplicationKeyIsReportedAsNotALock(t *testing.T) {
	urls, clients := realNodes(t)
	l, err := dialServers(t, urls, realServerConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		l.Close(ctx)
	})
	for _, c := range clients {
		for key, value := range map[string]string{"stock": "17", "session": "0b8e7c1e-6f0c-4a53-9d3c-0d8f3c1b2a4d"} {
			if err := c.Set(t.Context(), key, value, 0).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Set(t.Context(), "cached", "text", time.Hour).Err(); err != nil {
			t.Fatal(err)
		}
		if err := c.LPush(t.Context(), "list", "x").Err(); err != nil {
			t.Fatal(err)
		}
	}
	for key, held := range map[string]bool{"stock": false, "session": false, "cached": true, "list": false} {
		_, err := l.TryAcquire(t.Context(), key)
		if key != "session" && (!errors.Is(err, ErrHeld) || !strings.Contains(err.Error(), "application") && !strings.Contains(err.Error(), "WRONGTYPE")) {
			t.Errorf("%s: %v", key, err)
		}
		seen, err := l.Inspect(t.Context(), key)
		if err != nil || seen.Held != held || seen.NoLock == nil {
			t.Errorf("%s: %+v, %v", key, seen, err)
		}
	}
	lease, err := l.TryAcquire(t.Context(), "mine")
	if err != nil {
		t.Fatal(err)
	}
	if seen, err := l.Inspect(t.Context(), "mine"); err != nil || !seen.Held || seen.NoLock != nil || seen.Holder != lease.Token().Digest() {
		t.Errorf("%+v, %v", seen, err)
	}
}

// realNodes starts three Redis servers and returns a URL and a client for each.
func realNodes(t *testing.T) (urls []string, clients []*redis.Client) {
	t.Helper()
	for range 3 {
		server := redisproc.StartForTest(t, redisproc.Options{})
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		t.Cleanup(func() { client.Close() })
		urls, clients = append(urls, "redis://"+server.Addr()+"?dial_timeout=2m"), append(clients, client)
	}
	return urls, clients
}

// Inspect must explain why a key that is not a string cannot be locked.
func TestInspectReportsWrongTypeKey(t *testing.T) {
	t.Parallel()
	servers, nodes := startServers(t, 3)
	l := newServerLocker(t, nodes, realServerConfig())
	awaitVoters(t, l)
	for _, put := range [][]any{
		{"rpush", "k", "v"}, {"sadd", "k", "v"}, {"zadd", "k", 1, "v"}, {"hset", "k", "f", "v"}, {"xadd", "k", "*", "f", "v"},
	} {
		for _, s := range servers {
			s.do(t, put...)
		}
		seen, err := l.Inspect(t.Context(), "k")
		if err != nil || seen.Held || seen.Holder != "" {
			t.Errorf("after %s: %+v, %v", put[0], seen, err)
		}
		for _, v := range seen.Votes {
			if v.Vote != quorum.Denied || v.Err == nil || !strings.Contains(v.String(), wrongType) {
				t.Errorf("after %s: %v", put[0], v)
			}
		}
		if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, ErrHeld) {
			t.Errorf("after %s: got %v, want ErrHeld", put[0], err)
		}
		// A wrong type on one node must not hide the holder on the other nodes.
		for _, s := range servers[1:] {
			s.do(t, "set", "k", "t", "px", 1_000_000)
		}
		seen, err = l.Inspect(t.Context(), "k")
		if err != nil || !seen.Held || seen.Holder != Token("t").Digest() || seen.Votes[0].Err == nil || seen.Votes[1].Err != nil {
			t.Errorf("after %s on one node: %+v, %v", put[0], seen, err)
		}
		for _, s := range servers {
			s.do(t, "del", "k")
		}
	}
}

package embedded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// hang is the timeout after which a test considers an operation stuck.
const hang = 30 * time.Second

func startForTest(t *testing.T) *Server {
	t.Helper()
	e, err := Start(Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

// connect returns a single go-redis connection to e.
func connect(t *testing.T, e *Server) *redis.Conn {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: e.Addr().String(), MaxRetries: -1})
	conn := client.Conn()
	t.Cleanup(func() {
		conn.Close()
		client.Close()
	})
	return conn
}

func fields(t *testing.T, info string) map[string]string {
	t.Helper()
	f := make(map[string]string)
	for line := range strings.SplitSeq(info, "\r\n") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			f[name] = value
		}
	}
	return f
}

func TestInfoIdentifiesServer(t *testing.T) {
	a, b := startForTest(t), startForTest(t)
	ctx := t.Context()
	conn := connect(t, a)
	text, err := conn.Info(ctx, "server", "replication", "memory").Result()
	if err != nil {
		t.Fatal(err)
	}
	got := fields(t, text)
	for name, want := range map[string]string{
		"redis_mode": "standalone", "role": "master", "maxmemory": "0", "maxmemory_policy": "noeviction",
		"tcp_port": fmt.Sprint(a.Addr().Port), "master_replid": got["run_id"],
	} {
		if got[name] != want {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
	if _, err := strconv.Atoi(got["uptime_in_seconds"]); err != nil || len(got["run_id"]) != 40 || got["process_id"] == "" || got["redis_version"] == "" {
		t.Errorf("INFO:\n%s", text)
	}
	if text, err := connect(t, a).Info(ctx, "SERVER").Result(); err != nil || fields(t, text)["run_id"] != got["run_id"] {
		t.Errorf("INFO on a second connection: error %v, want the same run_id:\n%s", err, text)
	}
	if text, err := connect(t, b).Info(ctx).Result(); err != nil || fields(t, text)["run_id"] == got["run_id"] ||
		fields(t, text)["role"] != "master" || fields(t, text)["cluster_enabled"] != "0" {
		t.Errorf("INFO on a second server: error %v, want a standalone master with a different run_id:\n%s", err, text)
	}
}

func TestClientIDIsUniqueAndStable(t *testing.T) {
	e := startForTest(t)
	seen := make(map[int64]bool)
	for range 10 {
		conn := connect(t, e)
		id, err := conn.ClientID(t.Context()).Result()
		if err != nil || id < 1 || seen[id] {
			t.Fatalf("CLIENT ID = %d, %v; want a positive ID not in %v", id, err, seen)
		}
		seen[id] = true
		if again, err := conn.ClientID(t.Context()).Result(); err != nil || again != id {
			t.Errorf("CLIENT ID = %d, then %d, %v; want the same ID", id, again, err)
		}
		info, err := conn.Do(t.Context(), "CLIENT", "INFO").Text()
		if err != nil || !strings.HasPrefix(info, fmt.Sprintf("id=%d ", id)) {
			t.Errorf("CLIENT INFO of %d: %q, %v", id, info, err)
		}
	}
}

// dialRaw returns a raw TCP connection to e and its client ID.
func dialRaw(t *testing.T, e *Server) (conn net.Conn, id int64) {
	t.Helper()
	conn, err := net.Dial("tcp", e.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(hang))
	fmt.Fprint(conn, "*2\r\n$6\r\nCLIENT\r\n$2\r\nID\r\n")
	if _, err := fmt.Fscanf(conn, ":%d\r\n", &id); err != nil {
		t.Fatal(err)
	}
	return conn, id
}

func TestEmbeddedServerKillsAnIdleConnection(t *testing.T) {
	e := startForTest(t)
	victim, id := dialRaw(t, e)
	killer := connect(t, e)
	for _, want := range []int64{1, 0} {
		if n, err := killer.Do(t.Context(), "CLIENT", "KILL", "ID", id).Int64(); err != nil || n != want {
			t.Fatalf("CLIENT KILL: %d, %v; want %d", n, err, want)
		}
	}
	n, err := victim.Read(make([]byte, 1))
	if n != 0 || err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read on killed connection = %d, %v; want a closed connection", n, err)
	}
	own, err := killer.ClientID(t.Context()).Result()
	if err != nil {
		t.Fatal(err)
	}
	if n, err := killer.Do(t.Context(), "CLIENT", "KILL", "ID", own).Int64(); err != nil || n != 0 {
		t.Errorf("CLIENT KILL of own ID = %d, %v; want 0", n, err)
	}
}

// After CLIENT KILL replies, no command from the killed connection may run,
// even if the server has already read it.
func TestClientKillDiscardsBufferedCommands(t *testing.T) {
	const sent, wanted, tries = 400, 5, 2000
	e := startForTest(t)
	ctx := t.Context()
	killer := connect(t, e)
	cut := 0 // connections killed partway through their pipeline
	for range tries {
		victim, id := dialRaw(t, e)
		fmt.Fprint(victim, strings.Repeat("*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n", sent))
		if n, err := killer.Do(ctx, "CLIENT", "KILL", "ID", id).Int64(); err != nil || n != 1 {
			t.Fatalf("CLIENT KILL: %d, %v", n, err)
		}
		before, _ := killer.Get(ctx, "n").Int()
		for range 3 {
			if after, _ := killer.Get(ctx, "n").Int(); after != before {
				t.Fatalf("counter changed from %d to %d after CLIENT KILL", before, after)
			}
		}
		if before > 0 && before < sent {
			cut++
		}
		if cut == wanted {
			return
		}
		killer.Del(ctx, "n")
		victim.Close()
	}
	t.Fatalf("only %d of %d connections were killed partway through their pipeline", cut, tries)
}

func TestConnectionsThatKillEachOtherDoNotHang(t *testing.T) {
	e := startForTest(t)
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	defer cancel()
	for range 50 {
		a, b := connect(t, e), connect(t, e)
		aID, errA := a.ClientID(ctx).Result()
		bID, errB := b.ClientID(ctx).Result()
		if err := errors.Join(errA, errB); err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			a.Do(ctx, "CLIENT", "KILL", "ID", bID)
			close(done)
		}()
		b.Do(ctx, "CLIENT", "KILL", "ID", aID)
		<-done
		if ctx.Err() != nil {
			t.Fatal("mutual CLIENT KILL deadlocked")
		}
	}
}

func TestEmbeddedKeysExpire(t *testing.T) {
	e := startForTest(t)
	conn := connect(t, e)
	ctx := t.Context()
	if err := conn.Set(ctx, "short", "v", 30*time.Millisecond).Err(); err != nil {
		t.Fatal(err)
	}
	if err := conn.Set(ctx, "long", "v", time.Hour).Err(); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(hang); ; {
		n, err := conn.Exists(ctx, "short").Result()
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("key did not expire (error: %v)", err)
		}
		if n == 0 {
			break
		}
	}
	if ttl, err := conn.PTTL(ctx, "long").Result(); err != nil || ttl >= time.Hour || ttl < time.Hour-hang {
		t.Errorf("PTTL = %v, %v; want just under 1h", ttl, err)
	}
}

func TestCloseClosesListenerAndConnections(t *testing.T) {
	e, err := Start(Options{})
	if err != nil {
		t.Fatal(err)
	}
	conn := connect(t, e)
	if err := conn.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if err := conn.Ping(t.Context()).Err(); err == nil {
		t.Error("PING succeeded after Close")
	}
	if c, err := net.Dial("tcp", e.Addr().String()); err == nil {
		c.Close()
		t.Error("Dial succeeded after Close")
	}
}

func TestStartHonorsAddr(t *testing.T) {
	e, err := Start(Options{})
	if err != nil {
		t.Fatal(err)
	}
	addr := e.Addr().String()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Start(Options{Addr: addr})
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if again.Addr().String() != addr {
		t.Errorf("got address %v, want %s", again.Addr(), addr)
	}
}

func TestTTLMayExceedRangeOfDuration(t *testing.T) {
	conn := connect(t, startForTest(t))
	const long = int64(1) << 46
	pttl := func() int64 {
		direct, err := conn.Do(t.Context(), "pttl", "k").Int64()
		scripted, scriptErr := conn.Eval(t.Context(), "return redis.call('PTTL', KEYS[1])", []string{"k"}).Int64()
		if err != nil || scriptErr != nil || direct-scripted < 0 || direct-scripted > hang.Milliseconds() {
			t.Fatalf("PTTL = %d, %v; in a script, %d, %v", direct, err, scripted, scriptErr)
		}
		return direct
	}
	conn.Do(t.Context(), "set", "k", "v", "px", long)
	if got := pttl(); got > long || got < long-hang.Milliseconds() {
		t.Errorf("PTTL = %d, want about %d", got, long)
	}
	conn.Set(t.Context(), "k", "v", time.Hour)
	if got := pttl(); got <= 0 || got > time.Hour.Milliseconds() {
		t.Errorf("PTTL of a replaced key = %d, want about an hour", got)
	}
	conn.Del(t.Context(), "k")
	if got := pttl(); got != -2 {
		t.Errorf("PTTL of a deleted key = %d, want -2", got)
	}
}

package admin

import (
	"context"
	"encoding/json"
	"io"
	"slices"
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
	"github.com/quorumlock/quorumlock/redlock/node"
)

const hourMS = 3600_000

// setRoster stores a roster whose entries last an hour.
func setRoster(t *testing.T, c *redis.Client, key, header string, texts ...string) {
	t.Helper()
	var r stored.Roster
	for _, text := range texts {
		r.Entries = append(r.Entries, stored.RosterEntry{Deadline: hourMS, Text: text})
	}
	value, pttl := r.Format(header)
	redisproc.SetKey(t, c, key, value, time.Duration(pttl)*time.Millisecond)
}

// setWaiters stores a queue for key, and the flag.
func setWaiters(t *testing.T, c *redis.Client, key string, names ...string) {
	t.Helper()
	var texts []string
	for i, name := range names {
		texts = append(texts, stored.Waiter{Ticket: int64(i), ID: "id." + name, Name: name}.String())
	}
	setRoster(t, c, node.QueueKey(key), stored.QueueHeader, texts...)
	redisproc.SetKey(t, c, "quorumlock:waiting", "1", time.Hour)
}

func listLocks(t *testing.T, urls []string, flags ...string) (l lockList) {
	t.Helper()
	out, text, status := prog.Run(append([]string{"locks", "-json", "-", "-nodes", strings.Join(urls, ",")}, flags...)...)
	if err := json.Unmarshal([]byte(out), &l); err != nil || status != cli.ExitOK {
		t.Fatalf("status %d, %v: %s%s", status, err, out, text)
	}
	return l
}

func fairLocker(t *testing.T, urls []string, name string) *redlock.Locker {
	t.Helper()
	prog.Check(t, cli.ExitOK, "locks can be acquired", "init", "-unused", "-nodes", patientNodes(urls...))
	l, err := redlock.Dial([]string{patientNodes(urls...)}, redlock.Config{Fair: true, Name: name, TTL: time.Hour, MaxTTL: time.Hour, NodeTimeout: 30 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(context.Background()) })
	return l
}

// awaitLock waits until the only lock satisfies done.
func awaitLock(t *testing.T, urls []string, done func(foundLock) bool) foundLock {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		l := listLocks(t, urls)
		if len(l.Locks) == 1 && l.OtherKeys == 0 && done(l.Locks[0]) {
			return l.Locks[0]
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out with %+v", l)
		}
	}
}

// addReader acquires a shared lease on k, and waits until all nodes have it.
func addReader(t *testing.T, urls []string, name string) *redlock.Lease {
	t.Helper()
	lease, err := fairLocker(t, urls, name).AcquireShared(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	awaitLock(t, urls, func(f foundLock) bool {
		return slices.ContainsFunc(f.Readers, func(r foundReader) bool { return r.Name == name && r.Votes == len(urls) })
	})
	return lease
}

func TestLocksShowsReadersAndWaitersOfLockers(t *testing.T) {
	_, urls := redisproc.StartRedis(t)
	leases := []*redlock.Lease{addReader(t, urls, "api-1"), addReader(t, urls, "api-2")}
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	var f foundLock
	for i, acquire := range []func(context.Context, string) (*redlock.Lease, error){
		fairLocker(t, urls, "batch").Acquire, fairLocker(t, urls, "api-3").AcquireShared,
	} {
		waiting.Go(func() { acquire(ctx, "k") })
		f = awaitLock(t, urls, func(f foundLock) bool { return len(f.Waiters) == i+1 && f.Waiters[i].Votes == 3 })
	}
	if !f.Held || f.Foreign || f.Votes != 3 || f.LeftMS <= 0 || len(f.Readers) != 2 ||
		f.Waiters[0].Name != "batch" || f.Waiters[0].Shared || f.Waiters[1].Name != "api-3" || !f.Waiters[1].Shared {
		t.Fatalf("got %+v", f)
	}
	out, text, _ := prog.Run("locks", "-all", "-json", "-", "-nodes", strings.Join(urls, ","))
	t.Logf("%s%s", text, out)
	for i, lease := range leases {
		r, token := f.Readers[i], lease.Token()
		if r.Holder != token.Digest() || !r.Held || r.LeftMS <= 0 || r.LeftMS > hourMS+60_000 {
			t.Errorf("got reader %+v", r)
		}
		if !strings.Contains(text, "reader "+r.Name+" ("+r.Holder+")") || strings.Contains(out+text, string(token)[:36]) {
			t.Errorf("want the digest but not the token of %s", r.Name)
		}
	}
	for _, want := range []string{"2 readers", "waiter 1, to write: batch", "waiter 2, to read: api-3"} {
		if !strings.Contains(text, want) {
			t.Errorf("output lacks %q", want)
		}
	}
}

func TestLocksAndFreeAcceptAnyBraces(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	for _, key := range []string{"a}b", "{}x", "a{b", "}{"} {
		for _, c := range clients {
			redisproc.SetKey(t, c, key, "0f8fad5b-d9cb-469f-a165-70867728950e", time.Hour)
			redisproc.SetKey(t, c, stored.Counter(key), "7", time.Hour)
			setWaiters(t, c, key, "batch")
		}
		if l := listLocks(t, urls, "-match", key); len(l.Locks) != 1 || !l.Locks[0].Held || len(l.Locks[0].Waiters) != 1 {
			t.Errorf("%q: got %+v, want one held lock with one waiter", key, l)
		}
		if out, text, status := prog.Run("free", "-yes", "-nodes", strings.Join(urls, ","), key); status != cli.ExitOK {
			t.Errorf("free %q: status %d: %s%s", key, status, out, text)
		}
		clitest.CheckCopies(t, clients, key, 0)
	}
	if l := listLocks(t, urls); l.OtherKeys != 0 {
		t.Errorf("%d counters or queues were not recognized", l.OtherKeys)
	}
}

func TestLocksCountsVotesForEachReader(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	setRoster(t, clients[0], "k", stored.ReadersHeader, mine)
	setRoster(t, clients[1], "k", stored.ReadersHeader, theirs)
	if l := listLocks(t, urls).Locks; len(l) != 1 || l[0].Held || l[0].Votes != 1 || len(l[0].Readers) != 2 {
		t.Errorf("readers without a majority: got %+v", l)
	}
	setRoster(t, clients[2], "k", stored.ReadersHeader, mine)
	if l := listLocks(t, urls).Locks; len(l) != 1 || !l[0].Held || l[0].Votes != 2 || l[0].Readers[0].Held || !l[0].Readers[1].Held {
		t.Errorf("one reader with a majority: got %+v", l)
	}
	clients[0].Persist(t.Context(), "k")
	if text := prog.Check(t, cli.ExitOK, "not a recognized lock", "locks", "-all", "-nodes", urls[0]); strings.Contains(text, mine[:36]) {
		t.Errorf("output has a token: %s", text)
	}
}

func TestLocksMatchesQueuesByTheirLock(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	for _, key := range []string{"stock", "stock:1", "stock:12", "{u}:cart"} {
		setWaiters(t, clients[0], key, "w")
	}
	for flags, want := range map[string]string{
		"":                        "stock stock:1 stock:12 {u}:cart",
		"-all":                    "stock stock:1 stock:12 {u}:cart",
		"-prefix stock:":          "stock:1 stock:12",
		"-match stock:*":          "stock:1 stock:12",
		"-match stock:?":          "stock:1",
		"-prefix stock: -match 1": "stock:1",
		"-match *cart":            "{u}:cart",
		"-match *queue*":          "",
		"-match quorumlock:*":     "",
	} {
		l := listLocks(t, urls, strings.Fields(flags)...)
		var keys []string
		for _, f := range l.Locks {
			keys = append(keys, f.Key)
			if f.Held || f.Foreign || f.Votes != 0 || len(f.Waiters) != 1 {
				t.Errorf("%q: got %+v", flags, f)
			}
		}
		if got := strings.Join(keys, " "); got != want || l.OtherKeys != 0 {
			t.Errorf("%q: got %q and %d other keys, want %q", flags, got, l.OtherKeys, want)
		}
	}
}

func TestLocksEscapesNamesOfReadersAndWaiters(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	setRoster(t, clients[0], "k", stored.ReadersHeader, theirs+" a\x1b[2J\tb")
	setWaiters(t, clients[0], "k", "c\x1b[2J\rd")
	prog.Check(t, cli.ExitOK, "reader a?[2J?b", "locks", "-nodes", urls[0])
	prog.Check(t, cli.ExitOK, "to write: c?[2J?d", "locks", "-nodes", urls[0])
}

func TestFreeKeepsKeysOfWaiters(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	nodes := strings.Join(urls, ",")
	for _, c := range clients {
		setWaiters(t, c, "k", "w")
	}
	prog.Check(t, cli.ExitOK, "k nobody – – waiter 1, to write: w – 3 of 3", "locks", "-nodes", nodes)
	prog.Check(t, cli.ExitFailure, errNotHeld.Error(), "free", "-yes", "-nodes", nodes, "k")
	for _, c := range clients {
		redisproc.SetKey(t, c, "k", string(node.Reserved), time.Hour)
	}
	if l := listLocks(t, urls).Locks; len(l) != 1 || !l[0].Reserved || l[0].Held || l[0].Foreign || l[0].Holder+l[0].Name != "" || len(l[0].Waiters) != 1 {
		t.Errorf("got %+v", l)
	}
	for key, want := range map[string]error{"k": errReserved, "k:queue:{k}": errFairKey, "quorumlock:waiting": errFairKey} {
		prog.Check(t, cli.ExitFailure, want.Error(), "free", "-yes", "-nodes", nodes, key)
		clitest.CheckCopies(t, clients, key, 3)
	}

	// A reservation does not hide a lease, and a client without Fair may lock any name.
	for _, key := range []string{"k", "k:queue:{k}", "quorumlock:waiting"} {
		redisproc.SetKey(t, clients[0], key, mine, time.Hour)
		redisproc.SetKey(t, clients[1], key, mine, time.Hour)
		if l := listLocks(t, urls).Locks; key == "k" && (len(l) != 1 || !l[0].Held) {
			t.Errorf("got %+v, want only the lease", l)
		}
		prog.Check(t, cli.ExitOK, "freed on 2 of 3", "free", "-yes", "-nodes", nodes, key)
		clitest.CheckCopies(t, clients, key, 1)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestFreeKeepsReaderThatArrivesLater(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	nodes := strings.Join(urls, ",")
	shown := addReader(t, urls, "shown")
	s, err := parseFree("prog", []string{"-nodes", nodes, "k"})
	if err != nil {
		t.Fatal(err)
	}
	asked, freed := make(chan struct{}), make(chan error)
	answers, answer := io.Pipe()
	go func() {
		freed <- s.free(t.Context(), readerFunc(func(p []byte) (int, error) { close(asked); return answers.Read(p) }), io.Discard)
	}()
	select {
	case <-asked:
	case err := <-freed:
		t.Fatalf("no confirmation was requested: %v", err)
	}
	later := addReader(t, urls, "later")
	io.WriteString(answer, "y\n")
	if err := <-freed; err != nil {
		t.Fatal(err)
	}
	if r := listLocks(t, urls).Locks[0].Readers; len(r) != 1 || r[0].Name != "later" || r[0].Votes != 3 || r[0].LeftMS < cli.Millis(later.Remaining()) {
		t.Errorf("got readers %+v, want only the later one, for at least %v", r, later.Remaining())
	}
	if lost, kept := shown.Extend(t.Context(), time.Hour), later.Extend(t.Context(), time.Hour); lost == nil || kept != nil {
		t.Errorf("Extend returned %v for the freed reader, and %v for the later one", lost, kept)
	}
	prog.Check(t, cli.ExitOK, "freed on 3 of 3", "free", "-yes", "-nodes", nodes, "k")
	clitest.CheckCopies(t, clients, "k", 0)
}

func TestFreeReadersScriptSetsTTLAndKeepsOtherValues(t *testing.T) {
	clients, _ := redisproc.StartRedis(t)
	c, lock := clients[0], foundLock{Key: "k", kind: keyReaders, Readers: []foundReader{{token: mine}}}
	both, _ := stored.Roster{Entries: []stored.RosterEntry{{Deadline: 9 * hourMS, Text: mine}, {Deadline: hourMS, Text: theirs}}}.Format(stored.ReadersHeader)
	for value, ttl := range map[string]time.Duration{both: 0, mine: time.Hour, "1" + both[1:]: time.Hour} {
		redisproc.SetKey(t, c, "k", value, ttl)
		if n, err := lock.release(t.Context(), c, "k").Int(); n != 0 || err != nil || c.Get(t.Context(), "k").Val() != value {
			t.Errorf("%q with TTL %v: got %d, %v, or the value changed", value, ttl, n, err)
		}
	}
	redisproc.SetKey(t, c, "k", both, 9*time.Hour)
	for _, want := range []int{1, 0} {
		n, err := lock.release(t.Context(), c, "k").Int()
		if ttl := c.PTTL(t.Context(), "k").Val(); n != want || err != nil || ttl > time.Hour || ttl < time.Hour/2 {
			t.Errorf("got %d, %v and TTL %v; want %d and the TTL of the other reader", n, err, ttl, want)
		}
	}
}

func TestInitIgnoresKeysOfFair(t *testing.T) {
	clients, urls := redisproc.StartRedis(t)
	for _, c := range clients {
		setWaiters(t, c, "k", "w")
	}
	prog.Check(t, cli.ExitOK, "3 of 3 nodes vote now", "init", "-unused", "-max-ttl", "1h", "-nodes", patientNodes(urls...))
	clitest.CheckCopies(t, clients, "k:queue:{k}", 3)
}

func TestDoctorChecksFairOnGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.RequireStrict(t)
	sentinel, err := redisproc.StartSentinelGroup(t.Context(), safeSentinel)
	if err != nil {
		t.Fatal(err)
	}
	defer sentinel.Close()
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	for url, members := range map[string][]*redisproc.Server{
		"redis+sentinel://" + sentinel.SentinelAddrs()[0] + "?dial_timeout=1m&username=u&password=p&master_name=" + sentinel.MasterName(): sentinel.Members(),
		"redis+cluster://u:p@" + cluster.Addrs()[0] + "?dial_timeout=1m":                                                                  cluster.Members(),
	} {
		setUser := func(rules ...any) {
			for _, s := range members {
				c := redis.NewClient(&redis.Options{Addr: s.Addr()})
				defer c.Close()
				if err := c.Do(t.Context(), append([]any{"acl", "setuser", "u"}, rules...)...).Err(); err != nil {
					t.Fatal(err)
				}
			}
		}
		flags := []string{"-nodes", url, "-prefix", "{l}:", "-max-ttl", "1h"}
		doctor := func() string {
			out, _, _ := prog.Run(append([]string{"doctor", "-fair", "-ttl", "20s", "-node-timeout", "5s"}, flags...)...)
			return strings.Join(strings.Fields(out), " ")
		}
		setUser("on", ">p", "~*", "resetchannels", "+@all", "-publish")
		prog.Check(t, cli.ExitOK, "1 of 1 nodes vote now", append([]string{"init", "-unused"}, flags...)...)
		if text := doctor(); !strings.Contains(text, "waiters poll: ACL SETUSER … +publish &quorumlock:*") || !strings.Contains(text, "1 of 1 nodes may vote") {
			t.Errorf("%s: %s", url, text)
		}
		setUser("+publish", "&quorumlock:*")
		if text := doctor(); strings.Contains(text, "Config.Fair") || !strings.Contains(text, "1 of 1 nodes may vote") {
			t.Errorf("%s after the fix: %s", url, text)
		}
	}
}

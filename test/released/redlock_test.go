package released

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/released/past"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

var (
	redlockProgram = flag.String("redlock.program", "", "test this redlock executable instead of the working tree's")
	redlockRecord  = flag.Bool("redlock.record", false, "add the JSON fields of redlock to the released ones")
)

func TestRedlockIsCompatible(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	program := *redlockProgram
	if program == "" {
		program = build(t, "../../cmd/redlock")
	}
	r := newExecutable(program)
	t.Run("flags", func(t *testing.T) {
		for _, line := range readLines(t, "redlock/flags.txt") {
			r.check(t, 0, line)
		}
		// The final -h of a line must not hide an unknown flag.
		for _, command := range []string{"exec", "doctor", "init", "locks", "free", "version"} {
			r.check(t, 2, command+" -unknown -h")
		}
		r.check(t, 2, "")
		r.check(t, 2, "unknown")
	})
	for name, test := range map[string]func(*testing.T, executable){
		"exec": testExecStatuses, "signals": testExecSignals, "environment": testExecEnvironment,
		"exec prefix": testExecPrefix, "admin prefix": testAdminPrefix,
		"admin": testAdminStatuses, "interrupts": testAdminInterrupts, "json": testRedlockFields,
	} {
		t.Run(name, func(t *testing.T) {
			redisproc.RequireStrict(t)
			test(t, r)
		})
	}
}

// Scripts for sh. runUntilStopped ends with its standard input.
const (
	mustNotRun      = "exit 99"
	runUntilStopped = "echo started; exec cat"
)

func testExecStatuses(t *testing.T, r executable) {
	urls := restoreKind(t, past.NewestFormat(), "hold", restoreNodes(t, past.NewestFormat()))
	r = r.on(mark(t, urls, scene.Prefix)...)
	r.check(t, 0, "exec -durable -wait 1m free -- true")
	r.check(t, 0, "exec free -durable -wait 1m -- true") // flags may follow the key
	r.check(t, 7, "exec -durable -wait 1m free -- sh -c", "exit 7")
	r.check(t, 128+9, "exec -durable -wait 1m free -- sh -c", "kill -KILL $$")

	r.check(t, 75, "exec -durable "+scene.Locked+" -- sh -c", mustNotRun)
	r.check(t, 75, "exec -durable -wait 100ms "+scene.Locked+" -- sh -c", mustNotRun)
	r.check(t, 75, "exec -durable -wait 1h -at-least 30s -prefix "+scene.Prefix+" "+scene.Job+" -- sh -c", mustNotRun)
	r.check(t, 0, "exec -durable -wait 1m -max-ttl 1h -at-least 1h tick -- true")
	r.check(t, 75, "exec -durable -max-ttl 1h -at-least 1h tick -- sh -c", mustNotRun)

	r.check(t, 9, "exec -durable -E 9 "+scene.Locked+" -- sh -c", mustNotRun)
	r.check(t, 7, "exec -durable -wait 1m -every 7d period -- sh -c", "exit 7")
	r.check(t, 0, "exec -durable -wait 1m -every 7d period -- true")
	r.check(t, 75, "exec -durable -wait 1m -every 7d period -- sh -c", mustNotRun)
	r.check(t, 0, "exec -durable -wait 1m -shared read --", r.program, "exec", "-durable", "-wait", "1m", "-shared", "read", "--", "true")
	r.check(t, 75, "exec -durable -wait 1m -slots 1 pool --", r.program, "exec", "-durable", "-slots", "1", "pool", "--", "true")

	r.check(t, 69, "exec -max-ttl 1h -prefix new: free -- sh -c", mustNotRun) // a new prefix is quarantined
	r.check(t, 69, "exec -max-ttl 1h -durable -strict -prefix strict: free -- sh -c", mustNotRun)
	r.check(t, 0, "exec -max-ttl 1h -best-effort -prefix new: -wait 1m unquarantined -- true")
	r.on(urls[0], absentNode(t), absentNode(t)).check(t, 69, "exec -durable other -- sh -c", mustNotRun)

	p := r.start(t, "exec -durable -wait 1m -prefix "+scene.Prefix+" lost -- sh -c", runUntilStopped)
	p.awaitOutput(t, "started")
	for _, url := range urls {
		newClient(t, url).Del(t.Context(), scene.Prefix+"lost")
	}
	p.checkExit(t, nil, 70)

	file := filepath.Join(t.TempDir(), "script")
	r.check(t, 127, "exec -durable free --", file)
	writeFile(t, file, "#!/bin/sh\n")
	r.check(t, 126, "exec -durable free --", file)

	r.check(t, 2, "exec -durable free true")
	r.check(t, 2, "exec -durable -ttl 1h free -- true")
	r.check(t, 2, "exec -best-effort -strict free -- true")
	r.on().check(t, 2, "exec -durable free -- true")
}

func testExecSignals(t *testing.T, r executable) {
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		urls := mark(t, startNodes(t, 1), "")
		r, node := r.on(urls...), newClient(t, urls[0])
		holder := r.start(t, "exec -durable -wait 1m -fair job -- sh -c", runUntilStopped)
		holder.awaitOutput(t, "started")
		waiter := r.start(t, "exec -durable -wait 1m -fair job -- sh -c", mustNotRun)
		if !poll.BecomesTrue(func() bool { return node.Exists(t.Context(), "job:queue:{job}").Val() == 1 }) {
			t.Fatal("exec -fair did not join the queue")
		}
		waiter.checkExit(t, sig, 128+int(sig))
		holder.checkExit(t, sig, 128+int(sig))
	}
}

func testExecEnvironment(t *testing.T, r executable) {
	const show = `echo "$REDLOCK_KEY $REDLOCK_FENCE $INHERITED"`
	t.Setenv("INHERITED", "yes")
	urls := mark(t, startNodes(t, 3), "", "p:")
	if got, want := r.on(urls...).check(t, 0, "exec -durable -wait 1m -prefix p: job -- sh -c", show), "job 0 yes\n"; got != want {
		t.Errorf("the command printed %q, want %q", got, want)
	}
	r.on(urls...).check(t, 0, "exec -durable -wait 1m -nodes env other -- true")
	// The flag overrides REDLOCK_NODES, and accumulates.
	line := fmt.Sprintf("exec -durable -wait 1m -fenced -nodes %s,%s -nodes %s job -- sh -c", urls[0], urls[1], absentNode(t))
	var last int64
	for range 2 {
		var fence int64
		got := r.on("invalid://").check(t, 0, line, show)
		if _, err := fmt.Sscanf(got, "job %d yes\n", &fence); err != nil || fence <= last {
			t.Errorf("the command printed %q, want a fencing token above %d", got, last)
		}
		last = fence
	}
}

func testExecPrefix(t *testing.T, r executable) {
	urls := mark(t, startNodes(t, 1), "", "p:", "q:")
	r = r.on(urls...).withPrefix("p:")
	node := newClient(t, urls[0])
	redisproc.SetKey(t, node, "p:job", "another client's token", time.Hour)
	r.check(t, 75, "exec -durable job -- sh -c", mustNotRun)
	// The flag overrides REDLOCK_PREFIX, even if it is empty.
	r.check(t, 0, "exec -durable -wait 1m -prefix q: job -- true")
	r.check(t, 0, "exec -durable -wait 1m -prefix= job -- true")
	// A key may repeat the prefix only with -prefix=TEXT.
	r.check(t, 2, "exec -durable p:job -- sh -c", mustNotRun)
	r.check(t, 0, "exec -durable -wait 1m -prefix=p: p:job -- true")

	const show = `echo "$REDLOCK_KEY $REDLOCK_PREFIX"`
	if got, want := r.check(t, 0, "exec -durable -wait 1m other -- sh -c", show), "other p:\n"; got != want {
		t.Errorf("the command printed %q, want %q", got, want)
	}
}

// testAdminPrefix checks that the commands of both programs read REDLOCK_PREFIX.
func testAdminPrefix(t *testing.T, r executable) {
	urls := startNodes(t, 1, durable...)
	r = r.on(urls...).withPrefix("p:")
	node := newClient(t, urls[0])
	r.check(t, 0, "init -unused")
	if node.Exists(t.Context(), "p:quorumlock:marker").Val() != 1 {
		t.Error("init wrote no marker under the prefix")
	}
	if got := r.check(t, 0, "doctor -durable -node-timeout 15s -max-ttl 1m -json -"); !strings.Contains(got, `"p:"`) {
		t.Errorf("doctor did not report the prefix:\n%s", got)
	}

	cfg := redlock.Config{DurableNodes: true, TTL: scene.TTL, NodeTimeout: scene.NodeTimeout}
	locker := dial(t, mark(t, urls, ""), cfg)
	for _, key := range []string{"p:inside", "outside"} {
		if _, err := locker.Acquire(guarded(t), key); err != nil {
			t.Fatal(err)
		}
	}
	if got := r.check(t, 0, "locks -json -"); !strings.Contains(got, "inside") || strings.Contains(got, "outside") {
		t.Errorf("locks did not list exactly the lock under the prefix:\n%s", got)
	}
	r.check(t, 1, "free -yes outside")
	r.check(t, 0, "free -yes inside")
}

func testAdminStatuses(t *testing.T, r executable) {
	urls := mark(t, restoreKind(t, past.NewestFormat(), "node", startNodes(t, 3, durable...)), "")
	all := r.on(urls...)
	majority := r.on(urls[0], urls[1], absentNode(t))
	minority := r.on(urls[0], absentNode(t), absentNode(t))

	const doctor = "doctor -durable -max-ttl 1m -node-timeout 15s"
	all.check(t, 0, doctor)
	evicting := r.on(startNodes(t, 3, append([]string{"--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"}, durable...)...)...)
	evicting.check(t, 3, doctor)
	all.check(t, 1, "doctor -best-effort -max-ttl 1m -ttl 1m -node-timeout 15s") // warns of the markers
	all.check(t, 2, "doctor -ttl 1h")
	majority.check(t, 3, doctor)
	// Unlike other warnings, the one about a Cluster of one shard leaves the status at 0.
	oneShard := r.on("redis://" + startCluster(t))
	if got := oneShard.check(t, 0, "doctor -best-effort -max-ttl 1m -ttl 1m -node-timeout 15s -json -"); !strings.Contains(got, `"warning"`) {
		t.Errorf("doctor did not warn of a Cluster of one shard:\n%s", got)
	}

	majority.check(t, 3, "init -max-ttl 1h")
	all.check(t, 0, "init -max-ttl 1h")
	// Without -durable, the markers of other server processes are outdated.
	restoreKind(t, past.NewestFormat(), "marker", urls)
	all.check(t, 1, "init -prefix "+scene.Prefix)
	all.check(t, 0, "init -durable -prefix "+scene.Prefix)

	all.check(t, 0, "init -unused -prefix unused:")
	all.check(t, 3, "init -unused -max-ttl 1h -prefix "+usedPrefix(t, urls))
	minority.check(t, 0, "init -best-effort") // contacts no node

	all.check(t, 0, "locks")
	majority.check(t, 1, "locks")
	minority.check(t, 3, "locks")

	all.check(t, 1, "free -yes missing")
	all.check(t, 1, "free "+scene.Locked) // declined by the end of the input
	all.check(t, 1, "free -yes quorumlock:marker")
	for _, url := range urls {
		redisproc.SetKey(t, newClient(t, url), "data", "not a token", time.Hour)
	}
	all.check(t, 1, "free -yes data")
	minority.check(t, 1, "free -yes "+scene.Plain) // possibly still held
	all.check(t, 2, "free -yes")
	locker := dial(t, urls, redlock.Config{DurableNodes: true, TTL: scene.TTL, NodeTimeout: scene.NodeTimeout})
	checkHeld(t, "a client", locker.TryAcquire, scene.Locked)
	all.check(t, 0, "free -yes "+scene.Locked)
	if _, err := locker.Acquire(guarded(t), scene.Locked); err != nil {
		t.Errorf("Acquire after free: %v", err)
	}
}

// usedPrefix returns a prefix that has a lock and no marker, as a client with BestEffort leaves it.
func usedPrefix(t *testing.T, urls []string) string {
	t.Helper()
	cfg := redlock.Config{KeyPrefix: "used:", BestEffort: true, TTL: scene.TTL, NodeTimeout: scene.NodeTimeout}
	if _, err := dial(t, urls, cfg).Acquire(guarded(t), "job"); err != nil {
		t.Fatal(err)
	}
	return cfg.KeyPrefix
}

func testAdminInterrupts(t *testing.T, r executable) {
	for _, line := range []string{"doctor -max-ttl 1h -node-timeout 1m", "init -max-ttl 1h", "locks", "free -yes key"} {
		checkInterrupt(t, func(addr string) process { return r.on(addr).start(t, line) })
	}
}

func testRedlockFields(t *testing.T, r executable) {
	const doctor = "doctor -strict -fair -fenced -max-ttl 1h -ttl 1m -node-timeout 15s -prefix "
	urls := startNodes(t, 3)
	redisproc.SetKey(t, newClient(t, urls[0]), "data", "not a token", 0)
	check := func(name, line string, nodes ...string) {
		t.Helper()
		checkFields(t, r.on(nodes...).command(guarded(t), line, "-json", "-"), "redlock", name, *redlockRecord)
	}
	restore := func(kind string) []string { return restoreKind(t, past.NewestFormat(), kind, urls) }

	check("init", "init -max-ttl 1h -fenced -durable -prefix p:", urls...)
	check("doctor", doctor+"p:", urls...)
	check("doctor-unmarked", doctor+"q:", urls[0], urls[1], absentNode(t))
	check("doctor-unidentified", "doctor -allow-unidentified", urls...)
	check("doctor-best-effort", "doctor -best-effort -max-ttl 1h -ttl 1m -node-timeout 15s", urls...)
	check("init-best-effort", "init -best-effort", urls...)
	check("init-outdated", "init -prefix "+scene.Prefix, restore("marker")...)
	for _, url := range urls[1:] {
		newClient(t, url).Del(t.Context(), "p:quorumlock:marker")
	}
	check("init-quarantined", "init -max-ttl 1h -prefix p:", urls...)
	check("init-unused", "init -unused -max-ttl 1h -prefix p:", urls...) // warns that it ends the quarantine

	check("locks", "locks", restore("node")...)
	check("locks-all", "locks -all", urls[0], urls[1], absentNode(t))
	check("locks-similar", "locks -match 42", urls...)
	check("locks-queue", "locks -prefix "+scene.Prefix, restore("queue")...)
	check("locks-reserved", "locks -prefix "+scene.Prefix, restore("reservation")...)
	check("locks-job", "locks -prefix "+scene.Prefix, restoreKind(t, past.NewestFormat(), "job", startNodes(t, 3))...)
	check("doctor-shards", doctor+"p:", scene.ShardURL(startCluster(t)))
}

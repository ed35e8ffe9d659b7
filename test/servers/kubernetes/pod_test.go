package kubernetes

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

var divisor = flag.Int("capacity.divisor", 32, "divide the memory and the keys of the capacity test by this power of two")

// password contains every kind of character that the manifest accepts.
const password = "Test-pass_w0rd.~"

// A pod runs the commands of the manifest's container on this machine.
type pod struct {
	container
	addr    string
	dir     string // working directory; holds wrappers for redis-server and redis-cli
	process *proc.Process
}

// newPod returns a pod whose server has not started. Its redis-server and
// redis-cli use a free port on the loopback interface.
func newPod(t *testing.T) *pod {
	t.Helper()
	redisproc.Require(t)
	server, err := redisproc.Find()
	if err == nil {
		server, err = filepath.Abs(server)
	}
	if err != nil {
		t.Fatal(err)
	}
	if redisproc.IsBefore(t, 7) {
		t.Skip("needs Redis 7") // for the manifest's configuration
	}
	cli := proc.RequireProgram(t, strings.TrimSuffix(server, "server")+"cli")
	proc.RequireProgram(t, "sh")
	port, err := proc.ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(port.Release)
	p := &pod{container: redisContainer(t), addr: port.Addr(), dir: t.TempDir()}
	for name, command := range map[string]string{
		"redis-server": fmt.Sprintf(`%q "$@" --bind 127.0.0.1 --port %d`, server, port.Number),
		"redis-cli":    fmt.Sprintf(`%q -h 127.0.0.1 -p %d "$@"`, cli, port.Number),
	} {
		// The wrapper records its arguments, because Redis overwrites them.
		script := fmt.Sprintf("#!/bin/sh\necho \"$@\" >>arguments\nexec %s\n", command)
		if err := os.WriteFile(filepath.Join(p.dir, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

// command returns a command that runs args in the pod, with the variables env.
func (p *pod) command(args []string, env map[string]string) *exec.Cmd {
	cmd := exec.Command(args[0])
	for _, arg := range args[1:] {
		cmd.Args = append(cmd.Args, expand(arg, env))
	}
	cmd.Dir, cmd.Env = p.dir, []string{"PATH=" + p.dir + string(os.PathListSeparator) + os.Getenv("PATH")}
	for name, value := range env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return cmd
}

// start runs the container's command until the test ends, and waits for the
// server. If the command exits first, the error includes its output.
func (p *pod) start(t *testing.T, env map[string]string) (err error) {
	t.Helper()
	cmd, log := p.command(p.Command, env), proc.NewLog("Ready to accept connections")
	cmd.Stdout, cmd.Stderr = log, log
	if p.process, err = proc.Start(cmd, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.process.Kill() })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return p.process.WaitReady(ctx, log)
}

// startPod returns a running pod whose Secret holds password.
func startPod(t *testing.T) *pod {
	t.Helper()
	p := newPod(t)
	if err := p.start(t, resolveEnv(t, p.Env, password)); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *pod) client(t *testing.T, password string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: p.addr, Password: password, ReadTimeout: time.Minute})
	t.Cleanup(func() { c.Close() })
	return c
}

// nodeList returns the URLs from the manual, with their hosts replaced by pods.
func nodeList(t *testing.T, pods ...*pod) string {
	t.Helper()
	var urls []string
	for i, u := range clientURLs(t, password)[:len(pods)] {
		u.Host = pods[i].addr
		urls = append(urls, u.String())
	}
	return strings.Join(urls, ",")
}

// patientConfig returns settings for fenced locks. The long timeouts allow for a busy machine.
func patientConfig() redlock.Config {
	return redlock.Config{Fenced: true, TTL: 10 * time.Minute, MaxTTL: 10 * time.Minute, NodeTimeout: 30 * time.Second}
}

// dial returns a Locker for pods, which vote at once, and closes it at the end of the test.
func dial(t *testing.T, cfg redlock.Config, pods ...*pod) *redlock.Locker {
	t.Helper()
	nodes, err := redlock.ParseNodes(nodeList(t, pods...))
	if err != nil {
		t.Fatal(err)
	}
	if err := redlock.InitUnused(t.Context(), nodes, redlock.Config{KeyPrefix: cfg.KeyPrefix, BestEffort: cfg.BestEffort}); err != nil {
		t.Fatal(err)
	}
	locker, err := redlock.Dial([]string{nodeList(t, pods...)}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { locker.Close(context.Background()) })
	return locker
}

func TestLockerWorksWithDocumentedURLs(t *testing.T) {
	locker := dial(t, patientConfig(), startPod(t), startPod(t), startPod(t))
	lease, err := locker.Acquire(t.Context(), "key")
	if err != nil {
		t.Fatal(err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	report, err := locker.Audit(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range report.Nodes {
		if !n.Votes || n.Facts.Refused != nil || n.Facts.Persistence.Save != "no" || n.Facts.MaxMemoryPolicy != "noeviction" {
			t.Errorf("got %+v with %+v, want a voter that allows the lock's commands and neither saves nor evicts", n, n.Facts)
		}
	}
}

func TestServerRequiresPassword(t *testing.T) {
	p := startPod(t)
	for given, want := range map[string]string{"": "NOAUTH", "wrong": "WRONGPASS"} {
		if err := p.client(t, given).Get(t.Context(), "key").Err(); !redis.HasErrorPrefix(err, want) {
			t.Errorf("password %q: got %v, want %s", given, err, want)
		}
	}
	if err := p.client(t, password).FlushAll(t.Context()).Err(); !redis.HasErrorPrefix(err, "NOPERM") {
		t.Errorf("FLUSHALL: got %v, want NOPERM", err)
	}
}

func TestServerDoesNotStartWithoutValidPassword(t *testing.T) {
	vars := redisContainer(t).Env
	for name, env := range map[string]map[string]string{
		"missing":          nil,
		"empty":            resolveEnv(t, vars, ""),
		"trailing newline": resolveEnv(t, vars, password+"\n"),
		"space":            resolveEnv(t, vars, "two words"),
		"reserved in URLs": resolveEnv(t, vars, "a/b"),
	} {
		t.Run(name, func(t *testing.T) {
			if err := newPod(t).start(t, env); err == nil || !strings.Contains(err.Error(), `the password in Secret "locks" must be`) {
				t.Errorf("got %v, want an error about the password", err)
			}
		})
	}
}

func TestProbeSucceedsOnlyIfServerAcceptsPassword(t *testing.T) {
	p := startPod(t)
	probe := func(password string) error {
		return p.command(p.ReadinessProbe.Exec.Command, resolveEnv(t, p.Env, password)).Run()
	}
	if err := probe(password); err != nil {
		t.Errorf("healthy server: %v", err)
	}
	if probe("wrong") == nil {
		t.Error("the probe succeeded with a wrong password")
	}
	p.process.Kill()
	if probe(password) == nil {
		t.Error("the probe succeeded without a server")
	}
}

func TestPasswordIsNotInProcessArguments(t *testing.T) {
	p := startPod(t)
	env := resolveEnv(t, p.Env, password)
	probe := p.command(p.ReadinessProbe.Exec.Command, env)
	if err := probe.Run(); err != nil {
		t.Fatal(err)
	}
	recorded, err := os.ReadFile(filepath.Join(p.dir, "arguments"))
	if err != nil {
		t.Fatal(err)
	}
	if all := fmt.Sprint(p.command(p.Command, env).Args, probe.Args, string(recorded)); strings.Contains(all, password) {
		t.Errorf("the password is in %s", all)
	}
}

// The server holds the number of fenced keys that the manual states. Beyond
// that, it rejects new locks and keeps held ones, well below the memory limit
// of its container.
func TestCapacityMatchesManual(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	ctx, p := t.Context(), startPod(t)
	stated := findInManual(t, `hold ([\d,]+) distinct keys\W+of up to (\d+) bytes`)
	capacity, keySize := parseInt(t, strings.ReplaceAll(stated[1], ",", "")), parseInt(t, stated[2])
	limit := parseInt(t, strings.TrimSuffix(p.Resources.Limits.Memory, "Mi")) << 20

	locker, admin := dial(t, patientConfig(), p), p.client(t, password)
	held, err := locker.Acquire(ctx, "held")
	if err != nil {
		t.Fatal(err)
	}
	memory := func(field string) int { return parseInt(t, admin.InfoMap(ctx, "memory").Item("Memory", field)) }
	maxMemory, usedAtStart := memory("maxmemory"), memory("used_memory")
	if maxMemory == 0 || maxMemory > limit/2 {
		t.Fatalf("maxmemory is %d, want a limit of at most half the container's %d bytes", maxMemory, limit)
	}
	// Dividing by a power of two preserves the load of Redis's hash tables.
	room := (maxMemory - usedAtStart) / *divisor
	if err := admin.ConfigSet(ctx, "maxmemory", strconv.Itoa(usedAtStart+room)).Err(); err != nil {
		t.Fatal(err)
	}
	capacity /= *divisor

	var next, stored atomic.Int64
	var workers errgroup.Group
	for range 32 {
		workers.Go(func() error {
			for int(stored.Load()) < 2*capacity {
				lease, err := locker.TryAcquire(ctx, fmt.Sprintf("%0*d", keySize, next.Add(1)))
				if err != nil {
					return err
				}
				stored.Add(1)
				if err := lease.Release(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := workers.Wait(); !errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), "OOM") {
		t.Fatalf("after %d keys: got %v, want ErrNoQuorum because of OOM", stored.Load(), err)
	}
	resident := memory("used_memory_rss")
	t.Logf("full at %d keys, with %d MiB resident", stored.Load(), resident>>20)
	if got := int(stored.Load()); got < capacity {
		t.Errorf("the server holds %d keys, want at least %d", got, capacity)
	}
	if *divisor == 1 && resident > limit*3/4 {
		t.Errorf("%d bytes are resident, want at most three quarters of %d", resident, limit)
	}

	// Stay above the limit even if the server frees its buffers.
	if err := admin.ConfigSet(ctx, "maxmemory", strconv.Itoa(usedAtStart)).Err(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(held.Extend(ctx, 10*time.Minute), held.Release(ctx)); err != nil {
		t.Errorf("held lease on a full server: %v", err)
	}
}

func parseInt(t *testing.T, text string) int {
	t.Helper()
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

//go:build unix

package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// hang is the time after which a process or a wait is considered hung.
const hang = 90 * time.Second

// A host is a directory and an environment in which shell scripts can run redlock
// against three servers.
type host struct {
	*testing.T
	dir     string
	env     []string
	servers []*redisproc.Server
}

// newHost starts the servers, and makes the test parallel. They vote at once for the empty
// prefix and for the given ones.
func newHost(t *testing.T, prefixes ...string) *host {
	h := newUnusedHost(t, redisproc.Options{})
	h.skipQuarantine(append(prefixes, "")...)
	return h
}

// newUnusedHost is like newHost, but leaves the servers without markers.
func newUnusedHost(t *testing.T, o redisproc.Options) *host {
	t.Parallel()
	proc.RestoreSignals()
	h := &host{T: t, dir: t.TempDir()}
	var addrs []string
	for range 3 {
		s := redisproc.StartForTest(t, o).Server
		h.servers, addrs = append(h.servers, s), append(addrs, nodeURL(s.Addr()))
	}
	self, err := os.Executable()
	h.must(err)
	h.must(os.Symlink(self, filepath.Join(h.dir, programName)))
	h.env = []string{
		"PATH=" + h.dir + ":" + os.Getenv("PATH"), "HOME=" + h.dir, cli.NodesEnv + "=" + strings.Join(addrs, ","),
		"GORACE=atexit_sleep_ms=0 halt_on_error=1",
	}
	return h
}

// skipQuarantine makes the servers vote at once for each of prefixes.
func (h *host) skipQuarantine(prefixes ...string) {
	h.Helper()
	var urls []string
	for _, s := range h.servers {
		urls = append(urls, nodeURL(s.Addr()))
	}
	nodes, err := redlock.ParseNodes(urls...)
	h.must(err)
	for _, prefix := range prefixes {
		h.must(redlock.InitUnused(h.Context(), nodes, redlock.Config{KeyPrefix: prefix}))
	}
}

// nodeURL returns a URL for addr with a dial timeout that allows for a busy machine.
func nodeURL(addr string) string { return "redis://" + addr + "?dial_timeout=1m" }

func (h *host) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

// command returns a command in its own session, away from the developer's terminal.
func (h *host) command(name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(h.Context(), hang)
	h.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = h.dir, h.env, 10*time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// A script is a running shell script.
type script struct {
	*exec.Cmd
	h      *host
	output *proc.Log
}

// start starts a script. To signal redlock, begin the script with "exec".
func (h *host) start(text string) *script {
	h.Helper()
	s := &script{h.command("sh", "-c", text), h, proc.NewLog("")}
	s.Stdout, s.Stderr = s.output, s.output
	h.must(s.Start())
	h.Cleanup(func() { s.Wait() })
	return s
}

func (s *script) signal(sig syscall.Signal) { s.h.must(s.Process.Signal(sig)) }

// check waits for the script, and checks its status and its output. An empty want
// requires that there is no output.
func (s *script) check(status int, want string) {
	s.h.Helper()
	s.Wait()
	if got, out := s.ProcessState.ExitCode(), s.output.String(); got != status || !strings.Contains(out, want) || want == "" && out != "" {
		s.h.Errorf("%s\ngot status %d and %q, want %d and %q", s.Args[2], got, out, status, want)
	}
}

// check runs a script to its end.
func (h *host) check(text string, status int, want string) {
	h.Helper()
	h.start(text).check(status, want)
}

func (h *host) write(name, text string) {
	h.Helper()
	h.must(os.WriteFile(filepath.Join(h.dir, name), []byte(text), 0o644))
}

// read returns the contents of a file, or "" if it does not exist.
func (h *host) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(h.dir, name))
	return string(text)
}

// awaitNumber waits until a script has written a number, such as a process ID, to a
// file.
func (h *host) awaitNumber(name string) (n int) {
	h.Helper()
	poll.Until(h, "a number in file "+name, func() bool {
		n, _ = strconv.Atoi(strings.TrimSpace(h.read(name)))
		return n > 0
	})
	return n
}

// linger is a shell command that runs until the test writes the file "go" or ends.
const linger = `while [ -e redlock ] && [ ! -e go ]; do sleep 0.02; done`

// hold starts a redlock that holds the key k until the test writes the file "go". It
// returns the script and the command's process ID.
func (h *host) hold(flags string) (*script, int) {
	h.Helper()
	s := h.start(`exec redlock exec ` + flags + ` k -- sh -c 'echo $$ >held; ` + linger + `'`)
	return s, h.awaitNumber("held")
}

func (h *host) client(server int) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: h.servers[server].Addr()})
	h.Cleanup(func() { c.Close() })
	return c
}

func (s *script) awaitOutput(text string) {
	s.h.Helper()
	poll.Until(s.h, strconv.Quote(text), func() bool { return strings.Contains(s.output.String(), text) })
}

// startProxies returns a proxy for each server, and a list of their URLs.
func (h *host) startProxies() (proxies []*redisproc.Proxy, nodes string) {
	var urls []string
	for _, s := range h.servers {
		p := redisproc.ProxyForTest(h, s.Addr())
		proxies, urls = append(proxies, p), append(urls, nodeURL(p.Addr()))
	}
	return proxies, strings.Join(urls, ",")
}

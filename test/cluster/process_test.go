package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// A process is a child process that runs clients, together with its proxies to
// the nodes.
type process struct {
	client.Settings
	t        *testing.T
	child    *proc.Process
	out, err bytes.Buffer
	links    []*redisproc.Proxy // indexed by node
	killed   bool
}

// startProcess starts a client process that reaches each server through a dedicated
// proxy.
func startProcess(t *testing.T, s client.Settings, servers []string) *process {
	t.Helper()
	p := &process{t: t}
	for i, addr := range servers {
		link, err := redisproc.NewProxy(addr)
		if err != nil {
			t.Fatal(err)
		}
		link.Away(roundTrips[i%len(roundTrips)])
		p.links = append(p.links, link)
		s.Nodes = append(s.Nodes, link.Addr())
	}
	p.Settings = s
	text, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), client.Variable+"="+string(text), "GORACE=atexit_sleep_ms=0 halt_on_error=1")
	cmd.Stdout, cmd.Stderr = &p.out, &p.err
	if p.child, err = proc.Start(cmd, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() && !p.killed {
			p.terminateAndLog()
		}
		p.kill()
	})
	return p
}

// terminateAndLog terminates the process and logs its output, including client errors.
func (p *process) terminateAndLog() {
	p.cont()
	if !p.terminate(30 * time.Second) {
		p.child.OS().Signal(syscall.SIGQUIT) // exit with a goroutine dump
	}
	err := p.child.Wait()
	p.t.Logf("process of client %d (exit error: %v): %s%s", p.First, err, &p.out, &p.err)
}

// kill sends SIGKILL to the process and closes its proxies. It is safe to call
// more than once.
func (p *process) kill() {
	p.killed = true
	p.child.Kill()
	for _, l := range p.links {
		l.Close()
	}
}

// stop sends SIGSTOP to the process and waits until it has stopped.
func (p *process) stop() {
	p.t.Helper()
	proc.Stop(p.child.OS())
	poll.Until(p.t, "the client process has stopped", func() bool { return p.halted() })
}

func (p *process) cont() { proc.Continue(p.child.OS()) }

// halted reports whether all threads of the process are stopped.
func (p *process) halted() bool {
	if runtime.GOOS != "linux" {
		state, err := exec.Command("ps", "-o", "state=", "-p", fmt.Sprint(p.child.OS().Pid)).Output()
		return err == nil && bytes.HasPrefix(state, []byte("T"))
	}
	dir := fmt.Sprintf("/proc/%d/task/", p.child.OS().Pid)
	threads, err := os.ReadDir(dir)
	for _, thread := range threads {
		text, err := os.ReadFile(dir + thread.Name() + "/stat")
		_, state, _ := strings.Cut(string(text), ") ")
		if err == nil && !strings.HasPrefix(state, "T") {
			return false
		}
	}
	return err == nil
}

// terminate sends SIGTERM to the process and reports whether it exited within timeout.
func (p *process) terminate(timeout time.Duration) bool {
	p.child.OS().Signal(syscall.SIGTERM)
	select {
	case <-p.child.Done():
		return true
	case <-time.After(timeout):
		return false
	}
}

// end sends SIGTERM to the process, waits for it to exit and returns its
// summary.
func (p *process) end() (sum client.Summary) {
	p.t.Helper()
	if !p.terminate(waitTimeout) {
		p.t.Fatalf("process of client %d did not exit after SIGTERM", p.First)
	}
	if err := json.Unmarshal(p.out.Bytes(), &sum); err != nil {
		p.t.Fatalf("process of client %d exited without a valid summary: %v; stdout: %q; stderr: %s", p.First, p.child.Wait(), p.out.String(), p.err.String())
	}
	return sum
}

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

	"github.com/quorumlock/quorumlock/internal/proc"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// process is some clients that share a process, and their links to the nodes.
type process struct {
	client.Settings
	t        *testing.T
	child    *proc.Process
	out, err bytes.Buffer
	links    []*redisproc.Proxy // in the order of the nodes
	killed   bool
}

// begin starts a process that has its own link to each address.
func begin(t *testing.T, s client.Settings, servers []string) *process {
	t.Helper()
	p := &process{t: t}
	for i, addr := range servers {
		link, err := redisproc.NewProxy(addr)
		if err != nil {
			t.Fatal(err)
		}
		link.Away(trips[i%len(trips)])
		p.links = append(p.links, link)
		s.Nodes = append(s.Nodes, link.Addr())
	}
	p.Settings = s
	text, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), client.Variable+"="+string(text))
	cmd.Stdout, cmd.Stderr = &p.out, &p.err
	if p.child, err = proc.Start(cmd, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.kill() })
	return p
}

// kill ends it as kill -9 does. A dead one stays dead.
func (p *process) kill() {
	p.killed = true
	p.child.Kill()
	for _, l := range p.links {
		l.Close()
	}
}

// stop halts it, and returns when it has come to a halt.
func (p *process) stop() {
	p.t.Helper()
	proc.Stop(p.child.OS())
	eventually(p.t, "the client has halted", func() bool { return p.halted() })
}

func (p *process) cont() { proc.Continue(p.child.OS()) }

// halted says whether all of its threads have.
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

// end has it come to its end, and returns what it says then.
func (p *process) end() (sum client.Summary) {
	p.t.Helper()
	p.child.OS().Signal(syscall.SIGTERM)
	select {
	case <-p.child.Done():
	case <-time.After(hang):
		p.t.Fatalf("clients from %d on do not end", p.First)
	}
	if err := json.Unmarshal(p.out.Bytes(), &sum); err != nil {
		p.t.Fatalf("clients from %d on ended with %v and said %q: %s", p.First, p.child.Wait(), p.out.String(), p.err.String())
	}
	return sum
}

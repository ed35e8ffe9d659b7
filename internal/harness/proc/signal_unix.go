//go:build unix

package proc

import (
	"os"
	"os/exec"
	"syscall"
)

// SetProcessGroup makes cmd run in its own process group, so that an interrupt
// from the terminal reaches only the parent, which may still need the child.
func SetProcessGroup(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Setpgid = true
}

// Stop sends SIGSTOP to p. See also [Process.WaitStopped].
func Stop(p *os.Process) error { return p.Signal(syscall.SIGSTOP) }

// Continue sends SIGCONT to p.
func Continue(p *os.Process) error { return p.Signal(syscall.SIGCONT) }

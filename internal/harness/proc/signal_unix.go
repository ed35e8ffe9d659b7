//go:build unix

package proc

import (
	"os"
	"os/exec"
	"os/signal"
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

// RestoreSignals keeps later children from inheriting ignored signals, as they would under nohup,
// in a background job or in a command substitution. A caught signal is reset by exec.
func RestoreSignals() {
	discard := make(chan os.Signal, 1)
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(sig) {
			signal.Notify(discard, sig)
		}
	}
	signal.Notify(discard, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU) // Ignored does not report these
}

// Stop sends SIGSTOP to p. See also [Process.WaitStopped].
func Stop(p *os.Process) error { return p.Signal(syscall.SIGSTOP) }

// Continue sends SIGCONT to p.
func Continue(p *os.Process) error { return p.Signal(syscall.SIGCONT) }

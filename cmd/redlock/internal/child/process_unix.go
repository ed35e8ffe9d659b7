//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package child

import (
	"os"
	"os/signal"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

var terminationSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP}

// relayedSignals are passed to the command and have no other effect.
var relayedSignals = []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGWINCH}

// A Process is a running command and its process group. Its methods are safe for concurrent use.
type Process struct {
	pid       int                  // the command's process ID, and also that of its group
	timeLeft  func() time.Duration // Command.TimeLeft: how much longer the command may run
	exited    chan Status          // receives the command's status once
	closed    chan struct{}        // closed by Close, to end job control and the updates to the guardian
	inherited []descendant         // processes to leave alone: started by a shell that then exec'd this program
	signaled  atomic.Int32         // the last signal passed to Signal, or zero; repeated to the command's orphans
	control   sync.WaitGroup       // lets Close wait for the goroutines that do job control and update the guardian
}

// Start starts c in a new process group. On Linux, the command is killed when this
// process exits. The caller must close the Process after it has exited.
func Start(c Command) (*Process, error) {
	p := &Process{timeLeft: c.TimeLeft, exited: make(chan Status, 1), closed: make(chan struct{})}
	p.inherited = findDescendants(nil)
	j := newJobControl(p)
	cmd := c.cmd()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	j.prepare(cmd.SysProcAttr)
	bindToParent(cmd.SysProcAttr)
	if c.Guardian != nil {
		cmd.Env = append(cmd.Environ(), c.Guardian.envMark)
	}

	started := make(chan error)
	changes := make(chan syscall.WaitStatus)
	go func() {
		// Linux kills the command when the thread that started it exits, so keep
		// other goroutines, which might end the thread, away from it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if err == nil && c.Guardian != nil {
			c.Guardian.inform(cmd.Process.Pid, c.TimeLeft)
		}
		started <- err
		if err == nil {
			reap(cmd.Process.Pid, changes)
		}
	}()
	if err := <-started; err != nil {
		j.close()
		return nil, err
	}
	p.pid = cmd.Process.Pid
	p.control.Go(func() { j.run(changes) })
	if c.Guardian != nil {
		p.control.Go(func() { c.Guardian.keepInformed(p) })
	}
	return p, nil
}

// mayResume reports whether the command has time left, so that it may be continued after a stop.
func (p *Process) mayResume() bool { return p.timeLeft() > 0 }

// reap sends the stops and the exit of process pid to changes. It also collects adopted
// descendants, whose zombies would keep the group from becoming empty. It returns when no child is
// left, so it may run until this process exits.
func reap(pid int, changes chan<- syscall.WaitStatus) {
	for {
		var status syscall.WaitStatus
		switch who, err := syscall.Wait4(-1, &status, syscall.WUNTRACED, nil); {
		case err == syscall.EINTR:
		case err != nil:
			return
		case who == pid:
			changes <- status
			if status.Exited() || status.Signaled() {
				pid = 0 // the ID may be reused
			}
		}
	}
}

// Exited returns a channel that receives the command's status once.
func (p *Process) Exited() <-chan Status { return p.exited }

// Signal sends sig to the command's process group. Unless Command.TimeLeft has run out, it also
// sends SIGCONT, so that stopped processes can handle sig.
func (p *Process) Signal(sig os.Signal) {
	p.signaled.Store(int32(sig.(syscall.Signal)))
	p.send(sig)
	if p.mayResume() {
		p.send(syscall.SIGCONT)
	}
}

// Kill sends SIGKILL to the command's group and, on Linux, to its descendants in other groups of the session.
func (p *Process) Kill() {
	p.send(syscall.SIGKILL)
	p.signalOtherGroups(syscall.SIGKILL)
}

// send sends sig to the command's group. That fails only if no process is left that this one may signal.
func (p *Process) send(sig os.Signal) { syscall.Kill(-p.pid, sig.(syscall.Signal)) }

// Empty reports whether the command's group and, on Linux, its other descendants in the session have exited.
func (p *Process) Empty() bool {
	return syscall.Kill(-p.pid, 0) == syscall.ESRCH && len(p.members()) == 0
}

// Close stops relaying signals to the command and updating its guardian, and reclaims the terminal.
func (p *Process) Close() {
	close(p.closed)
	p.control.Wait()
}

// RaiseInterrupt ends this process with SIGINT if Ctrl-C seems to have ended the command, because a shell aborts a
// loop or script only if its child dies of that signal. If Ctrl-C reached only the command, it signals this process's
// whole group, because a script must receive SIGINT too. It returns if s has another cause, or if this is process 1.
func (s Status) RaiseInterrupt() {
	if s.Signal != syscall.SIGINT {
		return
	}
	t := openTerminal()
	defer t.close()
	if t.foreground() != ownGroup() {
		return
	}
	target := os.Getpid()
	if s.hadTerminal {
		target = toOwnGroup
	}
	if os.Getpid() != 1 { // init cannot die of SIGINT, and the runtime would exit with status 2
		signal.Reset(syscall.SIGINT)
	}
	syscall.Kill(target, syscall.SIGINT)
	time.Sleep(100 * time.Millisecond) // another thread may handle the signal
}

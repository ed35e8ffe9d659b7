//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package child

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// A jobControl makes two process groups look like one to the user's shell: the command's,
// and this process's, which may include a script or the rest of a pipeline.
//
// Only one group can be in the terminal's foreground. The system stops a member of
// another group with SIGTTIN or SIGTTOU when it uses the terminal, so the job gives
// the terminal to whichever group last tried.
//
// This process must not stop while the command runs, because it could not stop the
// command in time. The job therefore catches stop signals, and stops the command first.
type jobControl struct {
	p             *Process
	terminal      *terminal
	signals       chan os.Signal
	continued     chan os.Signal // receives SIGCONT
	canSuspend    bool           // there is a terminal, and the shell has not disabled Ctrl-Z
	wantsTerminal bool           // the command was the last to use the terminal
	exited        bool           // the command itself has exited
	suspending    bool           // the command has been asked to stop
	paused        []int          // descendants in other groups that suspend has stopped
}

// stopGrace is the time that the group gets to restore the terminal after a stop signal.
const stopGrace = 100 * time.Millisecond

// pollInterval is the shortest time between calls of lendToStopped.
const pollInterval = 250 * time.Millisecond

// newJobControl starts catching signals. The command then gets their default actions.
func newJobControl(p *Process) *jobControl {
	j := &jobControl{p: p, terminal: openTerminal(), signals: make(chan os.Signal, 16), continued: make(chan os.Signal, 1)}
	j.canSuspend = j.terminal != nil && shellHandlesStops()
	signal.Notify(j.signals, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	signal.Notify(j.signals, relayedSignals...)
	signal.Notify(j.continued, syscall.SIGCONT)
	return j
}

// prepare starts the command in the foreground if it is likely to be interactive.
func (j *jobControl) prepare(attr *syscall.SysProcAttr) {
	if isForegroundTerminal(os.Stdin) && isForegroundTerminal(os.Stdout) && j.terminal != nil {
		attr.Foreground, attr.Ctty = true, j.terminal.fd
		j.wantsTerminal = true
		j.terminal.beginLoan()
	}
}

// close returns the terminal to this process's group.
func (j *jobControl) close() {
	signal.Ignore(syscall.SIGTTOU) // for good: if caught, it would restart a background write forever
	j.terminal.reclaim(j.p.ownsGroup)
	j.terminal.close()
}

// run handles signals and changes of the command's state until the Process is closed.
func (j *jobControl) run(changes <-chan syscall.WaitStatus) {
	defer j.close()
	var suspend <-chan time.Time  // set while the command is stopped and this process is not
	var cause syscall.Signal      // the signal with which to suspend
	var orphaned <-chan time.Time // set when the command has exited
	var poll <-chan time.Time
	if j.terminal != nil {
		poll = time.After(pollInterval)
	}
	for {
		select {
		case status := <-changes:
			suspend = nil
			if status.Exited() || status.Signaled() {
				j.finish(status)
				orphaned = time.After(stopGrace) // nested shells exit at about the same time
				continue
			}
			cause = j.handleStop(stopSignal(status))
			if cause != 0 {
				suspend = time.After(stopGrace)
			}
		case <-orphaned:
			if sig := j.p.signaled.Load(); sig != 0 {
				j.p.signalOrphans(syscall.Signal(sig))
			}
		case <-suspend:
			j.suspend(cause)
		case sig := <-j.signals:
			j.handleSignal(sig)
		case <-j.continued:
			suspend = nil
			j.resume()
		case <-poll:
			start := time.Now()
			j.lendToStopped()
			poll = time.After(max(pollInterval, 100*time.Since(start))) // use at most 1% of a CPU
		case <-j.p.closed:
			return
		}
	}
}

// stopSignal returns the signal that stopped a process. WaitStatus.StopSignal does not
// report SIGSTOP on the BSDs.
func stopSignal(status syscall.WaitStatus) syscall.Signal { return syscall.Signal(status >> 8 & 0xff) }

// finish reports the command's exit.
func (j *jobControl) finish(status syscall.WaitStatus) {
	s := Status{Code: status.ExitStatus()}
	if status.Signaled() {
		s = Interrupted(status.Signal())
	}
	s.AskedToExit = j.p.signaled.Load() != 0
	j.withoutSIGTTOU(func() {
		if j.terminal.reclaim(j.p.ownsGroup) && status.Signaled() {
			s.hadTerminal = !s.AskedToExit
			j.terminal.restoreModes() // the shell would do this for its own child
		}
	})
	j.wantsTerminal, j.exited = false, true
	j.p.exited <- s
}

// handleStop handles a stop of the command. It returns the signal with which to suspend
// the whole job, or zero.
func (j *jobControl) handleStop(sig syscall.Signal) syscall.Signal {
	switch {
	case j.terminal == nil:
	case sig == syscall.SIGTTIN || sig == syscall.SIGTTOU:
		j.wantsTerminal = true
		if j.terminal.foreground() != ownGroup() {
			return sig // as for any background job
		}
		j.resume()
	case j.suspending || j.terminal.isLent():
		return syscall.SIGTSTP
	}
	return 0 // the command stays stopped, and keeps the lock
}

// lendToStopped gives the terminal to the group if a member other than the command is
// stopped. A wrapper such as su or timeout hides that its child has tried to use the terminal.
func (j *jobControl) lendToStopped() {
	if !j.suspending && j.terminal.foreground() == ownGroup() &&
		slices.ContainsFunc(j.p.members(), func(d descendant) bool { return d.stopped && d.group == j.p.pid && d.pid != j.p.pid }) {
		j.wantsTerminal = true
		j.resume()
	}
}

// handleSignal handles a signal to this process.
func (j *jobControl) handleSignal(sig os.Signal) {
	usesTerminal := sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
	switch {
	case usesTerminal && (j.terminal.isLent() || j.terminal.foreground() == ownGroup()):
		j.wantsTerminal = false // a neighbor, such as a pager, needs it
		j.reclaim()
		syscall.Kill(toOwnGroup, syscall.SIGCONT)
	case usesTerminal || sig == syscall.SIGTSTP:
		if !j.exited { // otherwise nothing would report the stop
			j.suspending = true
			j.p.send(syscall.SIGTSTP)
		}
	default:
		j.p.send(sig)
	}
}

// suspend stops both groups, this process last, and resumes the command once this
// process continues.
func (j *jobControl) suspend(sig syscall.Signal) {
	defer j.resume()
	if !j.canSuspend {
		return
	}
	if slices.ContainsFunc(j.p.members(), func(d descendant) bool { return !d.stopped && d.group != j.p.pid }) {
		time.Sleep(2 * stopGrace) // a nested redlock must stop its own command, or resume would continue it
	}
	j.p.send(syscall.SIGSTOP) // some members may have ignored the first signal
	j.paused = append(j.paused, j.p.signalOtherGroups(syscall.SIGSTOP)...)
	j.reclaim()
	signal.Ignore(sig)
	syscall.Kill(toOwnGroup, sig)
	stopSelf(sig)
	signal.Notify(j.signals, sig)
	select {
	case <-j.continued:
	case <-time.After(time.Second): // the system discarded sig, because there is no shell
		if sig != syscall.SIGTSTP && j.terminal.foreground() != ownGroup() {
			j.p.send(syscall.SIGHUP) // the command would wait for the terminal forever
		}
	}
}

// resume continues the command if it may still run.
func (j *jobControl) resume() {
	j.suspending = false
	if !j.p.mayResume() {
		return
	}
	// Continue children before their parents, or a shell with job control would see them stopped.
	for _, pid := range slices.Backward(j.paused) {
		syscall.Kill(pid, syscall.SIGCONT)
	}
	j.paused = nil
	if !j.wantsTerminal || j.terminal.foreground() != ownGroup() {
		j.p.send(syscall.SIGCONT)
		return
	}
	// SIGCONT discards a Ctrl-Z that the stopped group has received. So keep the terminal,
	// and get any Ctrl-Z in the group's place, until just before that signal.
	j.withoutSIGTTOU(func() {
		j.terminal.lend(j.p.pid)
		j.p.send(syscall.SIGCONT)
	})
}

func (j *jobControl) reclaim() { j.withoutSIGTTOU(func() { j.terminal.reclaim(j.p.ownsGroup) }) }

// withoutSIGTTOU calls f with SIGTTOU ignored, which lets a process in the background
// change the terminal.
func (j *jobControl) withoutSIGTTOU(f func()) {
	signal.Ignore(syscall.SIGTTOU)
	defer signal.Notify(j.signals, syscall.SIGTTOU)
	f()
}

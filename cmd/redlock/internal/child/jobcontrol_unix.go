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
// Only one group can be in the terminal's foreground. A member of another group that uses the terminal
// is stopped with SIGTTIN or SIGTTOU, so jobControl gives the terminal to whichever last tried.
//
// This process must not be suspended while the command runs, because it could not end the command
// in time. So jobControl catches stop signals, and suspends the command first.
type jobControl struct {
	p             *Process       // the running command and its process group
	terminal      *terminal      // the controlling terminal, or nil
	signals       chan os.Signal // receives SIGTSTP, SIGTTIN, SIGTTOU and the signals to relay to the command
	continued     chan os.Signal // receives SIGCONT when this process is continued after a stop
	canSuspend    bool           // there is a terminal, and the shell has not disabled Ctrl-Z
	wantsTerminal bool           // the command was the last to use the terminal, so it resumes in the foreground
	exited        bool           // the command has exited, though other processes of its group may remain
	suspending    bool           // the command has been sent SIGTSTP, and resume has not been called since
	paused        []int          // IDs of descendants outside the command's group that were stopped along with it
}

// stopGrace is the time that the group gets to restore the terminal after a stop signal.
const stopGrace = 100 * time.Millisecond

// pollInterval is the shortest time between calls of lendToStopped.
const pollInterval = 250 * time.Millisecond

// newJobControl returns a jobControl, which shares the terminal with p and suspends p along with this
// process. It starts catching signals. A command that is started afterward gets the default actions for them.
func newJobControl(p *Process) *jobControl {
	j := &jobControl{
		p: p, terminal: openTerminal(), signals: make(chan os.Signal, 16), continued: make(chan os.Signal, 1),
	}
	j.canSuspend = j.terminal != nil && shellHandlesStops()
	signal.Notify(j.signals, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	signal.Notify(j.signals, relayedSignals...)
	signal.Notify(j.continued, syscall.SIGCONT)
	return j
}

// prepare sets attr to start the command in the terminal's foreground if it is likely to be
// interactive: standard input and output are the terminal, and this process is in the foreground.
func (j *jobControl) prepare(attr *syscall.SysProcAttr) {
	if isForegroundTerminal(os.Stdin) && isForegroundTerminal(os.Stdout) && j.terminal != nil {
		attr.Foreground, attr.Ctty = true, j.terminal.fd
		j.wantsTerminal = true
		j.terminal.beginLoan()
	}
}

// close returns the terminal to this process's group. It leaves SIGTTOU ignored: if that were
// caught, a write from the background would be restarted forever.
func (j *jobControl) close() {
	signal.Ignore(syscall.SIGTTOU)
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

// finish takes the terminal back after the command's exit, and sends its Status to Process.Exited.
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

// handleStop handles a stop of the command by sig. It returns the signal with which to suspend this
// process's group too, or zero if that group keeps running.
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

// lendToStopped lends the terminal to the command's group and resumes it if a process in it other than the
// command is stopped. A wrapper such as su or timeout hides that its child has tried to use the terminal.
func (j *jobControl) lendToStopped() {
	if !j.suspending && j.terminal.foreground() == ownGroup() &&
		slices.ContainsFunc(j.p.members(), func(d descendant) bool { return d.stopped && d.group == j.p.pid && d.pid != j.p.pid }) {
		j.wantsTerminal = true
		j.resume()
	}
}

// handleSignal reclaims the terminal, suspends the command or relays sig, which this process caught.
func (j *jobControl) handleSignal(sig os.Signal) {
	usesTerminal := sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
	switch {
	case usesTerminal && (j.terminal.isLent() || j.terminal.foreground() == ownGroup()):
		j.wantsTerminal = false // a process in this group, such as a pager, needs the terminal
		j.reclaim()
		syscall.Kill(toOwnGroup, syscall.SIGCONT)
	case usesTerminal || sig == syscall.SIGTSTP:
		if !j.exited { // after its exit, no stop would be reported, and suspending would stay set
			j.suspending = true
			j.p.send(syscall.SIGTSTP)
		}
	default:
		j.p.send(sig)
	}
}

// suspend stops the command and then this process's group, and resumes the command when this process continues.
func (j *jobControl) suspend(sig syscall.Signal) {
	defer j.resume()
	if !j.canSuspend {
		return
	}
	if slices.ContainsFunc(j.p.members(), func(d descendant) bool { return !d.stopped && d.group != j.p.pid }) {
		time.Sleep(2 * stopGrace) // let a nested redlock stop its command first, or resume would continue that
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

// resume continues the stopped command, and lends it the terminal if it was the last to use it. If
// Command.TimeLeft has run out, the command stays stopped.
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
	// Lend the terminal only just before SIGCONT, which discards a Ctrl-Z that the stopped group
	// has received. Until then, this process receives any Ctrl-Z instead.
	j.withoutSIGTTOU(func() {
		j.terminal.lend(j.p.pid)
		j.p.send(syscall.SIGCONT)
	})
}

// reclaim takes the terminal back from the command, if it was lent.
func (j *jobControl) reclaim() { j.withoutSIGTTOU(func() { j.terminal.reclaim(j.p.ownsGroup) }) }

// withoutSIGTTOU calls f with SIGTTOU ignored, which lets a background process change the terminal.
func (j *jobControl) withoutSIGTTOU(f func()) {
	signal.Ignore(syscall.SIGTTOU)
	defer signal.Notify(j.signals, syscall.SIGTTOU)
	f()
}

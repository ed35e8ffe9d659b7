// Package proc runs child processes for tests, drills and examples.
package proc

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

// A Process is a child process. Its methods are safe for concurrent use.
type Process struct {
	cmd        *exec.Cmd
	killSignal syscall.Signal
	done       chan struct{}
	err        error // set before done is closed
}

// Start starts cmd. The caller must not call cmd.Wait. killSignal is the signal
// that [Process.Kill] sends.
//
// On Linux, the child also receives killSignal when this process exits for any
// reason, and runs in its own process group, as with [SetProcessGroup].
func Start(cmd *exec.Cmd, killSignal syscall.Signal) (*Process, error) {
	bindToParent(cmd, killSignal)
	p := &Process{cmd: cmd, killSignal: killSignal, done: make(chan struct{})}
	started := make(chan error, 1)
	go func() {
		// Linux sends the parent-death signal when the thread that started the
		// child exits. Reserve that thread so that no other goroutine can end it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
			close(p.done)
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// OS returns the underlying process, for its ID and for sending signals.
func (p *Process) OS() *os.Process { return p.cmd.Process }

// Done returns a channel that is closed once the process has exited and its
// output has been copied.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether Done is still open.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Wait waits for Done and returns the result of [exec.Cmd.Wait]. It may be
// called more than once.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// Kill sends the signal given to Start and waits for Done. It returns nil if the
// process has already exited.
func (p *Process) Kill() error {
	if err := p.OS().Signal(p.killSignal); err != nil && !errors.Is(err, os.ErrProcessDone) && p.Running() {
		return err
	}
	<-p.done
	return nil
}

package child

import (
	"os"
	"syscall"
)

var terminationSignals = []os.Signal{os.Interrupt, syscall.SIGTERM}

// A Process is a running command.
type Process struct {
	process *os.Process // the command's process, to which signals are sent
	exited  chan Status // receives the command's status once
}

// Start starts c. The caller must close the Process after it has exited.
func Start(c Command) (*Process, error) {
	cmd := c.cmd()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd.Process, make(chan Status, 1)}
	go func() {
		cmd.Wait() // ProcessState has the result
		p.exited <- Status{Code: cmd.ProcessState.ExitCode()}
	}()
	return p, nil
}

// Exited returns a channel that receives the command's status once.
func (p *Process) Exited() <-chan Status { return p.exited }

// Signal sends sig to the command, or kills the command if the system cannot send
// sig. It ignores os.Interrupt, which the console also sends to the command.
func (p *Process) Signal(sig os.Signal) {
	if sig != os.Interrupt && p.process.Signal(sig) != nil {
		p.Kill()
	}
}

// Kill kills the command.
func (p *Process) Kill() { p.process.Kill() }

// Empty returns true, because the command's descendants are unknown.
func (p *Process) Empty() bool { return true }

// Close does nothing, because no signals are relayed on this system.
func (p *Process) Close() {}

// RaiseInterrupt does nothing. On Unix, it passes a Ctrl-C that ended the command on to the shell.
func (s Status) RaiseInterrupt() {}

// A Guardian would kill the command if this process died, but does nothing on this system.
type Guardian struct{}

// StartGuardian returns nil and no error, because this system has no guardian process.
func StartGuardian() (*Guardian, error) { return nil, nil }

// Dismiss returns false, because this system has no guardian that could have killed the command.
func (*Guardian) Dismiss() (killed bool) { return false }

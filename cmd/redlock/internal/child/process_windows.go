package child

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

var terminationSignals = []os.Signal{os.Interrupt, syscall.SIGTERM}

// ntResumeProcess stands in for ResumeThread, which needs a handle that package syscall closes.
var ntResumeProcess = windows.NewLazySystemDLL("ntdll.dll").NewProc("NtResumeProcess")

// A Process is a running command and its job object. Its methods are not safe for concurrent use.
type Process struct {
	job    windows.Handle // holds the command and its descendants
	exited chan Status    // receives the command's status once
	asked  atomic.Bool    // Signal has been called

	// Package windows takes these buffers as a uintptr, so they must not be on a stack, which can move.
	limits     windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	accounting struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		_                        [4]int64
		_, _, activeProcesses, _ uint32
	}
}

// Start starts c in a new job object, whose processes are killed if this process
// exits before Close. The caller must close the Process after it has exited.
func Start(c Command) (*Process, error) {
	cmd := c.cmd()
	// Suspend the command until it is in the job, so that no child escapes.
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED}
	err := cmd.Start()
	if err != nil {
		return nil, err
	}
	p := &Process{exited: make(chan Status, 1)}
	// WithHandle fails only after Wait or Release.
	cmd.Process.WithHandle(func(process uintptr) { err = p.resumeInJob(process) })
	if err != nil {
		cmd.Process.Kill()
		cmd.Wait()
		return nil, fmt.Errorf("setting up its job object: %v", err) // not %w, which would blame the executable
	}
	go func() {
		cmd.Wait() // ProcessState has the result
		p.exited <- Status{Code: cmd.ProcessState.ExitCode(), AskedToExit: p.asked.Load()}
	}()
	return p, nil
}

// resumeInJob creates p's job, puts a suspended process in it, and resumes the process.
func (p *Process) resumeInJob(process uintptr) (err error) {
	if p.job, err = windows.CreateJobObject(nil, nil); err != nil {
		return err
	}
	if err := p.setLimits(windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE); err != nil {
		return err
	}
	if err := windows.AssignProcessToJobObject(p.job, windows.Handle(process)); err != nil {
		return err
	}
	if status, _, _ := ntResumeProcess.Call(process); status != 0 {
		return windows.NTStatus(status)
	}
	return nil
}

// setLimits replaces the job's limits. They must not allow a process to break away, because the
// shells of Cygwin then start every program outside the job.
func (p *Process) setLimits(flags uint32) error {
	p.limits.BasicLimitInformation.LimitFlags = flags
	_, err := windows.SetInformationJobObject(p.job, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&p.limits)), uint32(unsafe.Sizeof(p.limits)))
	return err
}

// Exited returns a channel that receives the command's status once.
func (p *Process) Exited() <-chan Status { return p.exited }

// Signal kills the job's processes, because Windows cannot send sig. It ignores
// os.Interrupt, which the console also sends to them.
func (p *Process) Signal(sig os.Signal) {
	p.asked.Store(true)
	if sig != os.Interrupt {
		p.Kill()
	}
}

// Kill kills the job's processes.
func (p *Process) Kill() { windows.TerminateJobObject(p.job, 1) }

// Empty reports whether the job's processes have exited.
func (p *Process) Empty() bool {
	err := windows.QueryInformationJobObject(p.job, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&p.accounting)), uint32(unsafe.Sizeof(p.accounting)), nil)
	return err == nil && p.accounting.activeProcesses == 0
}

// Close closes the job, and lets any processes that remain in it continue.
func (p *Process) Close() {
	p.setLimits(0)
	windows.CloseHandle(p.job)
}

// RaiseInterrupt does nothing. On Unix, it passes a Ctrl-C that ended the command on to the shell.
func (s Status) RaiseInterrupt() {}

// A Guardian does nothing on Windows, where the job object kills the command if this process dies.
type Guardian struct{}

// StartGuardian returns nil and no error, because this system has no guardian process.
func StartGuardian() (*Guardian, error) { return nil, nil }

// Dismiss returns false, because this system has no guardian that could have killed the command.
func (*Guardian) Dismiss() (killed bool) { return false }

package proc

import (
	"os/exec"
	"syscall"
	"unsafe"
)

func bindToParent(cmd *exec.Cmd, signal syscall.Signal) {
	SetProcessGroup(cmd)
	cmd.SysProcAttr.Pdeathsig = signal
}

// WaitStopped waits, after [Stop], until all of p's threads have stopped or p has
// exited. It must not run concurrently with [Continue].
func (p *Process) WaitStopped() {
	const byPID = 1    // P_PID
	var info [128]byte // siginfo_t
	for {
		// WNOWAIT leaves the exit status for cmd.Wait.
		_, _, errno := syscall.Syscall6(syscall.SYS_WAITID, byPID, uintptr(p.OS().Pid),
			uintptr(unsafe.Pointer(&info)), syscall.WSTOPPED|syscall.WEXITED|syscall.WNOWAIT, 0, 0)
		if errno != syscall.EINTR {
			return
		}
	}
}

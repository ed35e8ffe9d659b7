//go:build !linux

package proc

import (
	"os/exec"
	"syscall"
)

func bindToParent(*exec.Cmd, syscall.Signal) {}

// WaitStopped returns immediately on this system.
func (p *Process) WaitStopped() {}

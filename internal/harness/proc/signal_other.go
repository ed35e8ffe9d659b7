//go:build !unix

package proc

import (
	"errors"
	"os"
	"os/exec"
)

// SetProcessGroup does nothing on this system.
func SetProcessGroup(*exec.Cmd) {}

// RestoreSignals does nothing on this system.
func RestoreSignals() {}

// Stop returns [errors.ErrUnsupported] on this system.
func Stop(*os.Process) error { return errors.ErrUnsupported }

// Continue returns [errors.ErrUnsupported] on this system.
func Continue(*os.Process) error { return errors.ErrUnsupported }

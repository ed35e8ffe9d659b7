//go:build unix

package drill

import (
	"os"
	"os/signal"
	"syscall"
)

// stopSelf stops the whole process, as a machine does that is out of breath. It returns
// once somebody lets the process go on.
func stopSelf() {
	goesOn := make(chan os.Signal, 1)
	signal.Notify(goesOn, syscall.SIGCONT)
	syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	<-goesOn // the signal may be taken by another thread, and this one run on for a moment
}

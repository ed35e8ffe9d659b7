//go:build unix

package drill

import (
	"os"
	"os/signal"
	"syscall"
)

// stopSelf pauses the process with SIGSTOP to simulate an overloaded host. It
// returns after SIGCONT.
func stopSelf() {
	goesOn := make(chan os.Signal, 1)
	signal.Notify(goesOn, syscall.SIGCONT)
	syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	<-goesOn // this thread may keep running briefly if another thread receives SIGSTOP
}

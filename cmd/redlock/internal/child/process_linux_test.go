package child

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The tests of cmd/redlock cover the rest of this package. They cannot observe this
// rule reliably, because redlock kills a command that may not resume.
func TestStoppedCommandStaysStoppedUnlessAllowed(t *testing.T) {
	path, err := exec.LookPath("sleep")
	if err != nil {
		t.Fatal(err)
	}
	allowed := make(chan time.Duration)
	p, err := Start(Command{Path: path, Args: []string{"sleep", "60"}, TimeLeft: func() time.Duration { return <-allowed }})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	isStopped := func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.pid))
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(stat), ") T ")
	}
	for p.send(syscall.SIGSTOP); !isStopped(); {
		time.Sleep(time.Millisecond)
	}

	for range 2 { // the second answer shows that the first has been handled
		syscall.Kill(os.Getpid(), syscall.SIGCONT)
		allowed <- 0
	}
	if !isStopped() {
		t.Error("SIGCONT resumed the command")
	}
	go func() { allowed <- 0 }()
	p.Signal(syscall.SIGWINCH)
	if !isStopped() {
		t.Error("Signal resumed the command")
	}
	close(allowed)
	p.Kill()
	if (<-p.Exited()).Code != 137 {
		t.Error("the command was not killed")
	}
}

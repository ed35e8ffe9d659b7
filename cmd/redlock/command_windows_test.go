package main

import (
	"bufio"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/windows"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
)

var observer = flag.String("observer", "", "the address to which TestWindowsCommand connects")

// TestWindowsCommand is the command that TestExecOnWindows gives redlock. Its arguments are its
// own name and those of its descendants, one for each generation. It starts its child at once.
// It then sends its name to the observer, and answers each line until one holds an exit status.
func TestWindowsCommand(t *testing.T) {
	if *observer == "" {
		t.Skip("runs as a child process")
	}
	name, descendants := flag.Arg(0), flag.Args()[1:]
	if len(descendants) > 0 {
		startDescendants(t, descendants)
	}
	conn, err := net.Dial("tcp", *observer)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(conn, name)
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		if status, err := strconv.Atoi(lines.Text()); err == nil {
			syscall.Exit(status) // os.Exit(0) panics in a test
		}
		fmt.Fprintln(conn, name)
	}
}

// startDescendants starts the first of names. If that is "breakaway", it leaves the job if it may.
func startDescendants(t *testing.T, names []string) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-test.run=^TestWindowsCommand$", "-observer=" + *observer}
	start := func(flags uint32) error {
		cmd := exec.Command(self, append(args, names...)...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: flags}
		return cmd.Start()
	}
	if names[0] == "breakaway" && start(windows.CREATE_BREAKAWAY_FROM_JOB) == nil {
		return
	}
	if err := start(0); err != nil {
		t.Fatal(err)
	}
}

// TestWindowsInterruptedCommand runs under Wine as part of TestExecOnWindows. It calls Signal itself,
// because nothing shows when redlock.exe has seen a Ctrl-C.
func TestWindowsInterruptedCommand(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	args := []string{os.Args[0], "-test.run=^TestWindowsCommand$", "-observer=" + listener.Addr().String(), "command"}
	p, err := child.Start(child.Command{Path: args[0], Args: args})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	p.Signal(os.Interrupt)
	fmt.Fprintln(conn, 0)
	if status := <-p.Exited(); status.Code != 0 || !status.AskedToExit {
		t.Errorf("the status is %+v, want 0 after a request to exit", status)
	}
}

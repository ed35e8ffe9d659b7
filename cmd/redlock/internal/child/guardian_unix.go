//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package child

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A Guardian is a second process of this program. It kills the command's group if this process
// dies, or is paused until Command.TimeLeft runs out.
type Guardian struct {
	orders, reports *os.File // pipes to the guardian's standard input and from its standard output
	envMark         string   // a NAME=1 environment entry by which the guardian finds the command's processes
}

// guardianTimeout limits each wait for the guardian, which may itself be paused.
const guardianTimeout = 5 * time.Second

// StartGuardian starts a process that kills a [Command] if this process cannot. The caller must call Dismiss.
func StartGuardian() (_ *Guardian, err error) {
	// Use a unique variable name, so that a command under nested redlocks keeps each guardian's entry.
	g := &Guardian{envMark: "REDLOCK_GUARDIAN_" + rand.Text()[:12] + "=1"}
	if err = g.start(); err == nil {
		err = g.awaitReport()
	}
	if err != nil {
		g.close()
		return nil, fmt.Errorf("starting %s: %w", guardianName, err)
	}
	return g, nil
}

// start launches the guardian process, with pipes to its standard input and from its standard output.
func (g *Guardian) start() error {
	path, err := ownExecutable()
	if err != nil {
		return err
	}
	var stdin, stdout *os.File
	if stdin, g.orders, err = os.Pipe(); err != nil {
		return err
	}
	defer stdin.Close()
	if g.reports, stdout, err = os.Pipe(); err != nil {
		return err
	}
	defer stdout.Close()
	// In its own session, it gets no signals from the terminal or for this process's group.
	cmd := &exec.Cmd{Path: path, Args: []string{guardianName, g.envMark}, Stdin: stdin, Stdout: stdout, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	return cmd.Start() // reap collects it
}

// inform tells the guardian to kill the process group when timeLeft runs out, and returns timeLeft's result.
func (g *Guardian) inform(group int, timeLeft func() time.Duration) time.Duration {
	session, _ := unix.Getsid(0)
	now := readSharedClock() // first, so that a pause cannot move the deadline ahead
	left := timeLeft()
	g.send(order{Group: int64(group), Session: int64(session), Spared: int64(ownGroup()), Deadline: now + left})
	return left
}

// keepInformed repeatedly tells the guardian when to kill the command, as that time moves, until p is closed.
func (g *Guardian) keepInformed(p *Process) {
	for {
		select {
		case <-time.After(max(g.inform(p.pid, p.timeLeft)/16, 5*time.Millisecond)):
		case <-p.closed:
			return
		}
	}
}

// Dismiss ends the guardian, and reports whether it has killed the command. Call it after
// closing the Process, if there is one. g may be nil.
func (g *Guardian) Dismiss() (killed bool) {
	if g == nil {
		return false
	}
	defer g.close()
	g.send(order{})
	return g.awaitReport() == nil
}

// send writes o to the guardian. It ignores errors, because this process also supervises the command.
func (g *Guardian) send(o order) {
	g.orders.SetWriteDeadline(time.Now().Add(guardianTimeout))
	binary.Write(g.orders, binary.NativeEndian, o)
}

// awaitReport waits up to guardianTimeout for a byte from the guardian. The first means that it is
// ready, and a second that it is killing the command.
func (g *Guardian) awaitReport() error {
	g.reports.SetReadDeadline(time.Now().Add(guardianTimeout))
	_, err := g.reports.Read(make([]byte, 1))
	return err
}

// close closes this process's ends of the pipes to and from the guardian.
func (g *Guardian) close() {
	g.orders.Close()
	g.reports.Close()
}

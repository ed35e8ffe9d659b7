package page

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// ErrTooLong is returned by [Child.Ask] when a query times out.
var ErrTooLong = errors.New("page: scenario simulation timed out")

// queryTimeout is the time limit for one query. Tests raise it for busy machines.
var queryTimeout = 2 * time.Second

// A Child is an [Asker] backed by an "orders scene" subprocess, which starts on
// first use and restarts after a failure. A separate process is needed because
// package sim must run inside a test, and the test runner exits the process
// when it finishes.
//
// The zero value is ready to use. A Child is safe for concurrent use.
type Child struct {
	mu  sync.Mutex // guards the fields below and serializes queries
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

// Ask implements Asker.
func (c *Child) Ask(question []byte) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := queryTimeout
	if c.cmd == nil {
		if err := c.start(); err != nil {
			return nil, err
		}
		limit = 10 * queryTimeout // allow for process startup on a slow machine
	}
	late := time.AfterFunc(limit, func() { c.cmd.Process.Kill() })
	c.in.Write(append(question, '\n')) // if the write fails, so does the read below
	answer, err := c.out.ReadBytes('\n')
	if !late.Stop() {
		err = ErrTooLong
	}
	if err != nil {
		c.end()
		return nil, err
	}
	return answer, nil
}

func (c *Child) start() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(program, "scene")
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	c.cmd, c.in, c.out = cmd, in, bufio.NewReader(out)
	return nil
}

// end kills the subprocess, if any. c.mu must be held.
func (c *Child) end() {
	if c.cmd != nil {
		c.in.Close()
		c.cmd.Process.Kill()
		c.cmd.Wait()
		c.cmd = nil
	}
}

// Close stops the subprocess.
func (c *Child) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end()
}

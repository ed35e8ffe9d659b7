package local

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// An Instance is a child process that runs the service.
type Instance struct {
	Addr string // host and port that it listens on

	process *proc.Process
	stderr  strings.Builder // read only after the process has exited

	mu    sync.Mutex // guards the fields below
	lines []Line
	more  chan struct{} // closed when there are more lines
}

// A Line is a decoded JSON log entry.
type Line map[string]any

// StartInstance runs the current executable with args and waits until it is
// listening. If tell is not nil, it is called for each log line. On Linux, the
// child is killed when this process exits.
func StartInstance(ctx context.Context, tell func(Line), args ...string) (*Instance, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	i := &Instance{more: make(chan struct{})}
	cmd := exec.Command(program, args...)
	cmd.Stderr = &i.stderr
	cmd.Stdout = &logWriter{emit: func(line Line) {
		if tell != nil {
			tell(line)
		}
		i.add(line)
	}}
	if i.process, err = proc.Start(cmd, syscall.SIGKILL); err != nil {
		return nil, err
	}
	line, err := i.Await(ctx, func(l Line) bool { return l["msg"] == "listening" })
	if err != nil {
		i.Kill()
		return nil, fmt.Errorf("start instance: %w", err)
	}
	i.Addr, _ = line["addr"].(string)
	return i, nil
}

// A logWriter decodes JSON log lines and calls emit for each complete one.
type logWriter struct {
	emit    func(Line)
	partial []byte
}

func (w *logWriter) Write(b []byte) (int, error) {
	w.partial = append(w.partial, b...)
	for {
		text, rest, complete := bytes.Cut(w.partial, []byte("\n"))
		if !complete {
			return len(b), nil
		}
		w.partial = rest
		line := Line{}
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber() // a fencing token has more digits than a float64
		if decoder.Decode(&line) != nil {
			line["msg"] = string(text)
		}
		w.emit(line)
	}
}

func (i *Instance) add(line Line) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.lines = append(i.lines, line)
	close(i.more)
	i.more = make(chan struct{})
}

// Await returns the first log line that satisfies the predicate, including
// lines logged before the call. It returns an error if the process exits or ctx
// is canceled before a line matches.
func (i *Instance) Await(ctx context.Context, is func(Line) bool) (Line, error) {
	for seen := 0; ; {
		i.mu.Lock()
		lines, more := i.lines[seen:], i.more
		i.mu.Unlock()
		for _, line := range lines {
			if is(line) {
				return line, nil
			}
		}
		seen += len(lines)
		if len(lines) > 0 {
			continue
		}
		select {
		case <-more:
		case <-i.Ended():
			i.mu.Lock()
			left := len(i.lines) > seen
			i.mu.Unlock()
			if !left {
				return nil, fmt.Errorf("process exited: %w", i.Err())
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Lines returns the lines logged so far that satisfy the predicate.
func (i *Instance) Lines(is func(Line) bool) []Line {
	i.mu.Lock()
	defer i.mu.Unlock()
	var found []Line
	for _, line := range i.lines {
		if is(line) {
			found = append(found, line)
		}
	}
	return found
}

// Process returns the underlying process so that callers can signal it.
func (i *Instance) Process() *os.Process { return i.process.OS() }

// Ended returns a channel that is closed when the process exits.
func (i *Instance) Ended() <-chan struct{} { return i.process.Done() }

// Err returns the process's exit error, joined with its standard error output.
// It returns nil until Ended is closed.
func (i *Instance) Err() error {
	if i.process.Running() {
		return nil
	}
	err := i.process.Wait()
	if i.stderr.Len() > 0 {
		err = errors.Join(err, errors.New(strings.TrimSpace(i.stderr.String())))
	}
	return err
}

// Kill kills the process and waits for it to exit.
func (i *Instance) Kill() { i.process.Kill() }

// Close sends SIGTERM and waits for the process to exit. It kills the process
// after 12 seconds, or immediately on Windows.
func (i *Instance) Close() {
	// Avoid SIGINT: the terminal may have sent one already, and a second would
	// abort the graceful shutdown.
	i.process.OS().Signal(syscall.SIGTERM) // unsupported on Windows
	select {
	case <-i.Ended():
	case <-time.After(closeTime()):
		i.Kill()
	}
}

func closeTime() time.Duration {
	if runtime.GOOS == "windows" {
		return 0
	}
	return 12 * time.Second // graceful shutdown takes at most 10s
}

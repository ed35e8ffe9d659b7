package proc

import (
	"bytes"
	"context"
	"fmt"
	"sync"
)

const logSize = 64 << 10

// A Log keeps the last 64 KiB of a process's output and watches it for a
// readiness message. It is safe for concurrent use.
type Log struct {
	message []byte
	ready   chan struct{} // closed once message has been written

	mu   sync.Mutex // guards tail and seen
	tail []byte
	seen bool
}

// NewLog returns a Log that watches for readyMessage.
func NewLog(readyMessage string) *Log {
	return &Log{message: []byte(readyMessage), ready: make(chan struct{})}
}

// Write appends b to the log. It never fails.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tail = append(l.tail, b...)
	// Search the whole tail before trimming it: the message may span writes.
	if !l.seen && bytes.Contains(l.tail, l.message) {
		l.seen = true
		close(l.ready)
	}
	if excess := len(l.tail) - logSize; excess > 0 {
		l.tail = append(l.tail[:0], l.tail[excess:]...)
	}
	return len(b), nil
}

// String returns the retained output.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.tail)
}

// WaitReady waits for the readiness message of log, which must receive p's
// output. If p exits or ctx is done first, it returns an error that includes the
// output and, in the latter case, wraps ctx.Err. It does not kill p.
func (p *Process) WaitReady(ctx context.Context, log *Log) error {
	select {
	case <-log.ready:
		return nil
	case <-p.done:
		return fmt.Errorf("process exited before it was ready: %v\n%s", p.cmd.ProcessState, log)
	case <-ctx.Done():
		return fmt.Errorf("%w\n%s", ctx.Err(), log)
	}
}

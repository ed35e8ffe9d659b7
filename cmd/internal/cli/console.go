package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/redis/go-redis/v9/logging"
)

// Console holds a command's output streams and the signals that interrupt it.
type Console struct {
	Program        string           // name of the executable, for messages
	Stdout, Stderr io.Writer        // output streams
	Signals        <-chan os.Signal // delivers interrupts; may be nil
}

// NewConsole returns the console of this process and installs its signal handlers. SIGINT, SIGTERM,
// SIGHUP and a closed output pipe all count as interrupts. It also disables the go-redis log, which
// would duplicate the errors that commands report. Call it only once.
func NewConsole(program string) Console {
	logging.Disable()
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		signal.Notify(signals, syscall.SIGHUP)
	}
	// Connections to dead nodes also raise SIGPIPE, so detect a closed output pipe from write errors
	// instead. Turn only the first such error into a signal, because a second signal would make the
	// program exit without cleaning up.
	signal.Ignore(syscall.SIGPIPE)
	brokenPipe := make(chan os.Signal, 1)
	go func() { signals <- <-brokenPipe }()
	return Console{program, pipeWriter{os.Stdout, brokenPipe}, pipeWriter{os.Stderr, brokenPipe}, signals}
}

// pipeWriter writes to a file. If the file is a pipe whose reader has closed
// it, pipeWriter sends SIGPIPE on the brokenPipe channel.
type pipeWriter struct {
	to         *os.File         // standard output or standard error
	brokenPipe chan<- os.Signal // gets SIGPIPE when a write fails with EPIPE
}

// Write writes p to the file. If that is a closed pipe, it also sends SIGPIPE to interrupt the command.
func (o pipeWriter) Write(p []byte) (int, error) {
	n, err := o.to.Write(p)
	if errors.Is(err, syscall.EPIPE) {
		select {
		case o.brokenPipe <- syscall.SIGPIPE:
		default:
		}
	}
	return n, err
}

// openOutputs returns the writers for text and JSON, given the value of -json. The
// text writer wraps long lines. The JSON writer is nil if name is empty.
func (c Console) openOutputs(name string) (text io.Writer, object io.WriteCloser, err error) {
	switch name {
	case "":
		return wrapWriter{c.Stdout}, nil, nil
	case "-":
		return wrapWriter{c.Stderr}, nopCloser{c.Stdout}, nil
	}
	f, err := CreateFile("json", name)
	return wrapWriter{c.Stdout}, f, err
}

// Progress returns a writer for whole lines of standard error. It wraps long lines and
// replaces unprintable characters.
func (c Console) Progress() io.Writer { return wrapWriter{c.Stderr} }

// warn prints a warning to c.Stderr. It does not wrap the text, because that could split a value. It
// bypasses pipeWriter, so that a closed pipe does not interrupt the command for a mere warning.
func (c Console) warn(text string) {
	w := c.Stderr
	if pipe, ok := w.(pipeWriter); ok {
		w = pipe.to
	}
	fmt.Fprintf(w, "%s: warning: %s\n", c.Program, text)
}

// FlagError reports an invalid flag value that was detected after parsing.
type FlagError struct{ Err error }

// Error returns the message of e.Err.
func (e FlagError) Error() string { return e.Err.Error() }

// Unwrap returns e.Err.
func (e FlagError) Unwrap() error { return e.Err }

// CreateFile creates the file that the flag named option has supplied. Errors are of type FlagError.
func CreateFile(option, name string) (*os.File, error) {
	f, err := os.Create(name)
	if err != nil {
		return nil, FlagError{Err: fmt.Errorf("flag -%s: %w: want a writable file", option, err)}
	}
	return f, nil
}

// nopCloser adds a no-op Close method to a writer that must stay open.
type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// WriteJSON writes object to w as indented JSON.
func WriteJSON(w io.Writer, object any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(object)
}

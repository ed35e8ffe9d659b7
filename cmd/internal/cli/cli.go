// Package cli provides the parts that the command-line programs share: exit statuses,
// signal handling, flag parsing, and text and JSON output.
// An empty argument is "", which a script passes for an unset variable such as "$EXTRA".
//
// It also parses -nodes and finds the nodes' masters. A node has one vote. It is a server, a Sentinel
// group, a Cluster, or a shard: one of the three Cluster slots that the URL option shards=3 uses.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// Exit statuses. Each command's help says when it uses them.
const (
	ExitOK          = 0   // success
	ExitFailure     = 1   // the command failed
	ExitWarnings    = 1   // doctor, init or locks reported warnings
	ExitUsage       = 2   // invalid flags or arguments
	ExitProblems    = 3   // doctor, init or locks reported problems
	ExitInterrupted = 130 // interrupted by a signal
)

// CloseTimeout limits the time that a command spends releasing resources at exit.
const CloseTimeout = 15 * time.Second

// Run calls work with a context that is canceled on the first signal. If work succeeds, Run writes
// its result as JSON to jsonPath: a file name, "-" for standard output, or "" for no JSON. Run prints
// any error. It returns ExitUsage for a FlagError, and otherwise the result of status.
func Run[R any](jsonPath string, c Console, work func(ctx context.Context, text io.Writer) (R, error), status func(r R, err error, interrupted bool) int) int {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go HandleSignals(c.Signals, cancel, os.Exit, c.Stderr)

	var r R
	text, object, err := c.openOutputs(jsonPath)
	if err == nil {
		r, err = work(ctx, text)
	}
	if err == nil && object != nil {
		err = errors.Join(WriteJSON(object, r), object.Close())
	}
	if err != nil {
		fmt.Fprintln(wrapWriter{c.Stderr}, c.Program+":", err)
	}
	if errors.As(err, new(FlagError)) {
		return ExitUsage
	}
	return status(r, err, ctx.Err() != nil)
}

// HandleSignals calls cancel on the first signal and exit on the second. It blocks
// until then, so run it in a goroutine that lasts as long as the process.
func HandleSignals(signals <-chan os.Signal, cancel func(), exit func(int), stderr io.Writer) {
	<-signals
	fmt.Fprintln(stderr, "\ninterrupted: cleaning up and reporting; interrupt again to quit immediately")
	cancel()
	<-signals
	exit(ExitInterrupted)
}

package compare

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

const (
	// childGrace is how long a child process may run beyond its scenario's planned duration.
	childGrace = time.Minute
	// childStopTimeout is how long an interrupted child has to release its locks before it is killed.
	childStopTimeout = 10 * time.Second
)

// errHung indicates that a measurement timed out.
var errHung = errors.New("hung")

// measureInChild runs t in a child process. If the child times out, the error wraps errHung.
func measureInChild(ctx context.Context, t task) (f figures, err error) {
	self, err := os.Executable()
	if err != nil {
		return f, err
	}
	limit := t.WarmUp + t.Length + t.Faulty + t.After + t.TTL/3 + childGrace
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errHung)
	defer cancel()
	cmd := exec.CommandContext(ctx, self, MeasureName)
	proc.SetProcessGroup(cmd) // so that Ctrl-C reaches the child only once, through Cancel
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = childStopTimeout
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	in, err := cmd.StdinPipe() // kept open, so that EOF means the parent has exited
	if err != nil {
		return f, err
	}
	if err := cmd.Start(); err != nil {
		return f, err
	}
	told := json.NewEncoder(in).Encode(t)
	ended := cmd.Wait()
	var a taskResult
	switch err := json.Unmarshal(out.Bytes(), &a); {
	case context.Cause(ctx) == errHung:
		return f, fmt.Errorf("%w: measurement timed out after %v", errHung, limit)
	case err != nil:
		return f, errors.Join(told, ended, errors.New(output.Truncate(stderr.String(), 1000)))
	case a.Error != "":
		return f, errors.New(a.Error)
	}
	return *a.Figures, nil
}

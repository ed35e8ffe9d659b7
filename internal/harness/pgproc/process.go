package pgproc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// startCommand starts cmd in its own process group. The kill signal is SIGQUIT,
// on which PostgreSQL terminates all sessions immediately.
func startCommand(cmd *exec.Cmd, output io.Writer) (*proc.Process, error) {
	cmd.Stdout, cmd.Stderr = output, output
	proc.SetProcessGroup(cmd)
	return proc.Start(cmd, syscall.SIGQUIT)
}

// run runs cmd to completion. If cmd fails, the error includes its output.
func run(cmd *exec.Cmd) error {
	var output strings.Builder
	p, err := startCommand(cmd, &output)
	if err == nil {
		err = p.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", filepath.Base(cmd.Path), err, &output)
	}
	return nil
}

// launch starts cmd and waits until it logs readyMessage. It leaves nothing
// running if it returns an error.
func launch(ctx context.Context, cmd *exec.Cmd, readyMessage string) (*proc.Process, error) {
	log := proc.NewLog(readyMessage)
	p, err := startCommand(cmd, log)
	if err != nil {
		return nil, err
	}
	if err := p.WaitReady(ctx, log); err != nil {
		return nil, errors.Join(err, p.Kill())
	}
	return p, nil
}

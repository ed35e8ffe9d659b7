package pgproc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// A Bouncer is a PgBouncer process in front of a server.
type Bouncer struct {
	dir     string
	process *proc.Process
}

// FindBouncer returns the path of pgbouncer. It searches PATH and then
// /usr/sbin, where Debian installs it and which only root has in PATH.
func FindBouncer() (string, error) {
	if path, err := exec.LookPath("pgbouncer"); err == nil {
		return path, nil
	}
	return exec.LookPath("/usr/sbin/pgbouncer")
}

// RequireBouncer is like [Require] but also requires PgBouncer.
func RequireBouncer(tb proc.TB) {
	tb.Helper()
	Require(tb)
	_, err := FindBouncer()
	proc.Require(tb, "PgBouncer", err)
}

// Pool starts PgBouncer in front of s with the given pool mode: "session",
// "transaction" or "statement". It listens only on a private Unix socket. The
// caller must close the Bouncer before closing s.
func (s *Server) Pool(ctx context.Context, mode string) (*Bouncer, error) {
	path, err := FindBouncer()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "pgproc-")
	if err != nil {
		return nil, err
	}
	b := &Bouncer{dir: dir}
	if err := b.start(ctx, path, s.dir, mode); err != nil {
		return nil, errors.Join(fmt.Errorf("start PgBouncer: %w", err), os.RemoveAll(dir))
	}
	return b, nil
}

func (b *Bouncer) start(ctx context.Context, path, server, mode string) error {
	settings := filepath.Join(b.dir, "pgbouncer.ini")
	err := os.WriteFile(settings, fmt.Appendf(nil, `[databases]
* = host=%s port=5432 user=postgres
[pgbouncer]
listen_port = 5432
unix_socket_dir = %s
auth_type = any
admin_users = postgres
pool_mode = %s
`, server, b.dir, mode), 0o644)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), path, settings)
	cmd.Dir = b.dir
	if cmd.SysProcAttr, err = unprivileged(b.dir); err != nil {
		return err
	}
	b.process, err = launch(ctx, cmd, "process up")
	return err
}

// DSN is like [Server.DSN] but connects through PgBouncer.
func (b *Bouncer) DSN(database string) string { return dsn(b.dir, database) }

// Close terminates PgBouncer and removes its directory.
func (b *Bouncer) Close() error { return errors.Join(b.process.Kill(), os.RemoveAll(b.dir)) }

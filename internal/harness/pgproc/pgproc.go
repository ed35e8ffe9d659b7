// Package pgproc runs a real PostgreSQL server as a child process.
//
// Each server has a temporary data directory and listens only on a Unix socket
// next to it. It keeps PostgreSQL's default durability settings, so it passes
// durability checks. On Linux, the server terminates when its parent process
// exits for any reason.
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

// A Server is a PostgreSQL process and its temporary directory.
type Server struct {
	dir     string
	process *proc.Process
	launch  func(context.Context) (*proc.Process, error) // starts a process on the data directory
}

// Start initializes a database cluster, starts a server and waits until it
// accepts connections. If ctx is done first, Start kills the server and returns
// an error that wraps ctx.Err. The caller must close the server.
//
// PostgreSQL cannot run as root. If the caller is root, the server runs as the
// user postgres, which the PostgreSQL packages create.
func Start(ctx context.Context) (*Server, error) {
	return start(ctx, "database system is ready to accept connections",
		"initdb", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync", "-D")
}

// Standby starts an asynchronous streaming replica from a base backup of s. The
// caller must close it.
func (s *Server) Standby(ctx context.Context) (*Server, error) {
	return start(ctx, "database system is ready to accept read",
		"pg_basebackup", "--write-recovery-conf", "--checkpoint=fast", "--no-sync", "-d", s.DSN("postgres"), "-D")
}

// start runs program to create a data directory, whose path it appends to args.
// It then starts a server there and waits until the log contains readyMessage.
func start(ctx context.Context, readyMessage, program string, args ...string) (*Server, error) {
	programs, err := Find()
	if err != nil {
		return nil, err
	}
	// Use the system's temporary directory, because socket paths must be short.
	dir, err := os.MkdirTemp("", "pgproc-")
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir}
	if err := s.start(ctx, readyMessage, filepath.Join(programs, program), args...); err != nil {
		return nil, errors.Join(fmt.Errorf("start PostgreSQL: %w", err), os.RemoveAll(dir))
	}
	return s, nil
}

// start leaves nothing running if it returns an error.
func (s *Server) start(ctx context.Context, readyMessage, program string, args ...string) error {
	attributes, err := unprivileged(s.dir)
	if err != nil {
		return err
	}
	command := func(ctx context.Context, path string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, path, args...)
		cmd.Dir = s.dir // the user postgres may lack access to the current directory
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}
		cmd.SysProcAttr = attributes
		return cmd
	}
	data := filepath.Join(s.dir, "data")
	if err := run(command(ctx, program, append(args, data)...)); err != nil {
		return errors.Join(err, ctx.Err())
	}
	s.launch = func(ctx context.Context) (*proc.Process, error) {
		return launch(ctx, command(context.WithoutCancel(ctx), filepath.Join(filepath.Dir(program), "postgres"),
			"-D", data, "-k", s.dir, "-c", "listen_addresses=", "-c", "shared_buffers=16MB", "-c", "max_connections=300"), readyMessage)
	}
	s.process, err = s.launch(ctx)
	return err
}

// Restart kills the server and its sessions, starts it again, and waits until it
// has recovered.
func (s *Server) Restart(ctx context.Context) error {
	if err := s.process.Kill(); err != nil {
		return err
	}
	process, err := s.launch(ctx)
	if err != nil {
		return err
	}
	s.process = process
	return nil
}

// DSN returns a libpq connection string for database, suitable for pgx and
// lib/pq. A new server has a database named "postgres".
func (s *Server) DSN(database string) string { return dsn(s.dir, database) }

func dsn(dir, database string) string {
	return fmt.Sprintf("host=%s port=5432 user=postgres dbname=%s", dir, database)
}

// Close terminates the server and its sessions, and removes its directory.
func (s *Server) Close() error {
	return errors.Join(s.process.Kill(), os.RemoveAll(s.dir))
}

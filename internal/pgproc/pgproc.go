// Package pgproc runs a real PostgreSQL server as a child process.
//
// A server has a data directory of its own, which is made for it and removed with
// it, and listens on a Unix socket beside that and nowhere else. Its settings are
// PostgreSQL's own, so that it passes for one that keeps its data. On Linux it ends
// with the process that started it, however that one ends.
package pgproc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/quorumlock/quorumlock/internal/proc"
)

// A Server is one server process and the directory that it lives in.
type Server struct {
	dir     string
	process *proc.Process
}

// Start makes a cluster, runs a server on it and returns once that takes
// connections. PostgreSQL refuses to run as root: for a caller who is root it
// runs as the user postgres, whom its packages make. When ctx ends first, the
// server is ended and the error wraps the context's. The caller closes the
// server.
func Start(ctx context.Context) (*Server, error) {
	return start(ctx, "database system is ready to accept connections",
		"initdb", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync", "-D")
}

// Standby copies the server and runs the copy as a standby that follows it, and is
// not waited for by commits. The caller closes it.
func (s *Server) Standby(ctx context.Context) (*Server, error) {
	return start(ctx, "database system is ready to accept read",
		"pg_basebackup", "--write-recovery-conf", "--checkpoint=fast", "--no-sync", "-d", s.DSN("postgres"), "-D")
}

// start runs a server on what a program makes in the directory that is its last
// argument, and returns once the server has written the words.
func start(ctx context.Context, words, program string, args ...string) (*Server, error) {
	programs, err := Find()
	if err != nil {
		return nil, err
	}
	// Straight into the system's directory: the path of a socket is short.
	dir, err := os.MkdirTemp("", "pgproc-")
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir}
	if err := s.start(ctx, words, filepath.Join(programs, program), args...); err != nil {
		return nil, errors.Join(fmt.Errorf("start PostgreSQL: %w", err), os.RemoveAll(dir))
	}
	return s, nil
}

// start leaves nothing running if it returns an error.
func (s *Server) start(ctx context.Context, words, program string, args ...string) error {
	attributes, err := unprivileged(s.dir)
	if err != nil {
		return err
	}
	command := func(ctx context.Context, path string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, path, args...)
		cmd.Dir = s.dir // the caller's may be closed to the other user
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}
		cmd.SysProcAttr = attributes
		return cmd
	}
	data := filepath.Join(s.dir, "data")
	if err := run(command(ctx, program, append(args, data)...)); err != nil {
		return errors.Join(err, ctx.Err())
	}
	s.process, err = launch(ctx, command(context.WithoutCancel(ctx), filepath.Join(filepath.Dir(program), "postgres"),
		"-D", data, "-k", s.dir, "-c", "listen_addresses=", "-c", "shared_buffers=16MB", "-c", "max_connections=300"), words)
	return err
}

// DSN names a database of the server in the form of libpq, which pgx and lib/pq
// understand. The database postgres is there from the beginning.
func (s *Server) DSN(database string) string { return dsn(s.dir, database) }

func dsn(dir, database string) string {
	return fmt.Sprintf("host=%s port=5432 user=postgres dbname=%s", dir, database)
}

// Close ends the server and all sessions on it, and removes its directory.
func (s *Server) Close() error {
	return errors.Join(s.process.Kill(), os.RemoveAll(s.dir))
}

// Package localdb starts a temporary PostgreSQL server for the examples.
package localdb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// errNoPostgres explains how to install PostgreSQL.
var errNoPostgres = errors.New(`cannot start PostgreSQL: found no working installation and no Docker. To install:
  Debian, Ubuntu   sudo apt install postgresql
  Fedora, RHEL     sudo dnf install postgresql-server
  macOS            brew install postgresql@17
  Windows          winget install Docker.DockerDesktop
  or use yours     add -db postgres://user:password@host:5432/database`)

// A Database is a PostgreSQL server, either started by [Start] or
// supplied by the user.
type Database struct {
	DSN   string // connection string
	From  string // human-readable origin of the server
	close func() error

	client *os.Process // the docker run process, or nil without Docker
}

// Close stops the server if [Start] started it.
func (d *Database) Close() error { return d.close() }

// Start returns the database at dsn. If dsn is empty, it starts a
// temporary server from the local PostgreSQL installation or, failing that, in
// Docker. The caller must close the Database.
func Start(ctx context.Context, dsn string) (*Database, error) {
	if dsn != "" {
		return &Database{DSN: dsn, From: "existing server", close: func() error { return nil }}, nil
	}
	_, missing := pgproc.Find()
	if missing == nil {
		server, err := pgproc.Start(ctx)
		if err == nil {
			return &Database{DSN: server.DSN("postgres"), From: "local installation", close: server.Close}, nil
		}
		missing = err
	}
	if err := exec.CommandContext(ctx, "docker", "version").Run(); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, fmt.Errorf("%w\n(%w)", errNoPostgres, missing)
	}
	fmt.Fprintln(os.Stderr, "No working PostgreSQL installation found; using Docker. The first run downloads the image.")
	return startContainer(ctx)
}

// image is the default Docker image. ORDERS_POSTGRES_IMAGE can override it with
// any image that contains a shell and PostgreSQL.
const image = "postgres:17"

// script runs PostgreSQL until standard input is closed, so the container stops
// even if this process is killed.
const script = `
PATH=$PATH:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
data=$(mktemp -d) || exit
initdb -D "$data" --username=postgres --auth=trust --encoding=UTF8 --locale=C --no-sync >/dev/null || exit
echo "host all all all trust" >>"$data/pg_hba.conf"
postgres -D "$data" -k /tmp -c listen_addresses='*' -c fsync=off -c max_connections=300 &
server=$!
cat >/dev/null
kill -QUIT $server
wait
`

func startContainer(ctx context.Context) (*Database, error) {
	name := os.Getenv("ORDERS_POSTGRES_IMAGE")
	if name == "" {
		name = image
	}
	port, err := proc.ReservePort()
	if err != nil {
		return nil, err
	}
	defer port.Release() // by then, Docker listens on the port or has failed
	cmd := exec.Command("docker", "run", "--rm", "-i", "--user", "postgres", "-p", port.Addr()+":5432", "--entrypoint", "sh", name, "-c", script)
	log := proc.NewLog("database system is ready to accept connections")
	cmd.Stdout, cmd.Stderr = log, log
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	client, err := proc.Start(cmd, syscall.SIGKILL)
	if err != nil {
		return nil, err
	}
	d := &Database{
		DSN:  "postgres://postgres@" + port.Addr() + "/postgres",
		From: name + " in Docker", client: cmd.Process,
		close: func() error {
			stdin.Close()
			late := time.AfterFunc(5*time.Second, func() { cmd.Process.Kill() }) // docker ignores stdin while pulling an image
			defer late.Stop()
			<-client.Done()
			return nil
		},
	}
	if err := client.WaitReady(ctx, log); err != nil {
		return nil, errors.Join(fmt.Errorf("start PostgreSQL in Docker: %w", err), d.Close())
	}
	return d, nil
}

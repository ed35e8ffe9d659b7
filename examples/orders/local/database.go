// Package local starts what the shop needs on this machine: a database, Redis nodes, a
// payment partner, instances of the service and a door in front of them.
package local

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/internal/pgproc"
	"github.com/quorumlock/quorumlock/internal/proc"
)

// errNoPostgres says how to get one.
var errNoPostgres = errors.New(`this takes PostgreSQL, and there is none: neither installed, nor Docker to run one in. To get one:
  Debian, Ubuntu   sudo apt install postgresql
  Fedora, RHEL     sudo dnf install postgresql-server
  macOS            brew install postgresql@17
  Windows          winget install Docker.DockerDesktop
  or use yours     go run ./examples/orders -db postgres://user:password@host:5432/database`)

// Database is a PostgreSQL server, started here unless it was given.
type Database struct {
	DSN   string
	From  string // for people
	close func() error

	client *os.Process // that of Docker, if it runs there
}

// Close ends the server, if it was started here.
func (d *Database) Close() error { return d.close() }

// StartDatabase uses dsn if it is not empty, else an installed PostgreSQL, else one in
// Docker.
func StartDatabase(ctx context.Context, dsn string) (*Database, error) {
	if dsn != "" {
		return &Database{DSN: dsn, From: "as given", close: func() error { return nil }}, nil
	}
	_, missing := pgproc.Find()
	if missing == nil {
		server, err := pgproc.Start(ctx)
		if err == nil {
			return &Database{DSN: server.DSN("postgres"), From: "installed here", close: server.Close}, nil
		}
		missing = err
	}
	if err := exec.CommandContext(ctx, "docker", "version").Run(); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, fmt.Errorf("%w\n(%w)", errNoPostgres, missing)
	}
	fmt.Fprintln(os.Stderr, "PostgreSQL is not installed, and starts in Docker. The first time that takes a download.")
	return startContainer(ctx)
}

// image is any with a shell and PostgreSQL; ORDERS_POSTGRES_IMAGE names another.
const image = "postgres:17"

// script ends the server when its standard input ends: the container goes with this
// process, however that ends.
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
	port, err := proc.FreePort()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("docker", "run", "--rm", "-i", "--user", "postgres", "-p", fmt.Sprintf("127.0.0.1:%d:5432", port), "--entrypoint", "sh", name, "-c", script)
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	client, err := proc.Start(cmd, syscall.SIGKILL)
	if err != nil {
		return nil, err
	}
	d := &Database{
		DSN:  fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres", port),
		From: name + " in Docker", client: cmd.Process,
		close: func() error {
			stdin.Close()
			late := time.AfterFunc(5*time.Second, func() { cmd.Process.Kill() }) // while it downloads it does not read
			defer late.Stop()
			<-client.Done()
			return nil
		},
	}
	for {
		select {
		case <-client.Done():
			return nil, fmt.Errorf("PostgreSQL in Docker ended: %w\n%s", client.Wait(), strings.TrimSpace(said.String()))
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), d.Close())
		case <-time.After(100 * time.Millisecond):
		}
		if answers(ctx, d.DSN) {
			return d, nil
		}
	}
}

func answers(ctx context.Context, dsn string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return false
	}
	defer conn.Close(ctx)
	return conn.Ping(ctx) == nil
}

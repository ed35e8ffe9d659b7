package localdb

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// fromHost builds a Docker image from the host's Debian PostgreSQL packages. It
// contains the server, its libraries, a shell and the tools that script uses.
const fromHost = `
set -e
bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
version=$(basename "$(dirname "$bin")")
programs="$bin/initdb $bin/postgres $(for p in sh ls tail mktemp cat; do command -v $p; done)"
libraries=$(ldd $programs $bin/../lib/*.so | grep -o '/[^ :]*\.so[^ :]*' | sort -u)
empty=$(mktemp -d)
trap 'rm -r "$empty"' EXIT
mkdir -m 1777 "$empty/tmp"
tar -ch --ignore-failed-read -f - -C "$empty" tmp -C / $programs $libraries /bin/sh /etc/passwd /etc/group \
	/usr/lib/postgresql/$version/lib /usr/share/postgresql/$version /usr/share/zoneinfo/Etc 2>/dev/null |
	docker import -c 'ENV PATH=/usr/bin:/bin' - "$1"
`

func TestDatabaseInDocker(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	pgproc.Require(t) // the image is built from the local installation
	proc.Require(t, "Docker", exec.CommandContext(t.Context(), "timeout", "30", "docker", "info").Run())
	const name = "quorumlock-test/orders-postgres"
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", fromHost, "sh", name).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	defer exec.Command("docker", "rmi", "-f", name).Run()
	t.Setenv("ORDERS_POSTGRES_IMAGE", name)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	db, err := startContainer(ctx)
	if err != nil {
		t.Fatal(err)
	}
	checkLogin(t, db.DSN)
	// Simulate a crash of this process, which would also kill the Docker
	// client.
	if err := db.client.Kill(); err != nil {
		t.Fatal(err)
	}
	for {
		out, err := exec.CommandContext(ctx, "docker", "ps", "-aq", "--filter", "ancestor="+name).CombinedOutput()
		if err != nil {
			t.Fatalf("container was not removed: %s, %v", out, err)
		}
		if strings.TrimSpace(string(out)) == "" {
			break
		}
	}
	db.Close()
}

// checkLogin checks that the server at dsn admits the user postgres. This module has no driver.
func checkLogin(t *testing.T, dsn string) {
	t.Helper()
	const startup, authenticationOK = "\x00\x00\x00\x17\x00\x03\x00\x00user\x00postgres\x00\x00", "R\x00\x00\x00\x08\x00\x00\x00\x00"
	server, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", server.Host)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, startup)
	reply := make([]byte, len(authenticationOK))
	if _, err := io.ReadFull(conn, reply); err != nil || string(reply) != authenticationOK {
		t.Errorf("got %q and %v, want a successful login", reply, err)
	}
}

// The Docker client ignores stdin while pulling an image, so it must be killed.
func TestStartContainerCancelsImagePull(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte("#!/bin/sh\nexec sleep 600\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	ended := make(chan error, 1)
	go func() { // leaks if startContainer hangs
		_, err := startContainer(ctx)
		ended <- err
	}()
	select {
	case err := <-ended:
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("startContainer did not return after its deadline")
	}
}

func TestNoPostgresErrorListsInstallCommands(t *testing.T) {
	for _, want := range []string{"apt install", "dnf install", "brew install", "winget install", "-db postgres://"} {
		if lines := strings.Count(errNoPostgres.Error(), want); lines != 1 {
			t.Errorf("%q appears %d times, want 1: %v", want, lines, errNoPostgres)
		}
	}
}

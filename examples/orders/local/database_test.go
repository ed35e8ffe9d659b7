package local

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/internal/pgproc"
)

// fromHost makes an image of the PostgreSQL that Debian's packages have installed here:
// the server, what it loads, and a shell with what the script calls.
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
	pgproc.Require(t) // the image is made of it
	if err := exec.CommandContext(t.Context(), "docker", "info").Run(); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("Docker is required here: %v", err)
		}
		t.Skipf("no Docker: %v", err)
	}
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
	conn, err := pgx.Connect(ctx, db.DSN)
	if err != nil {
		t.Fatal(err)
	}
	var version string
	if err := conn.QueryRow(ctx, "SHOW server_version").Scan(&version); err != nil || version == "" {
		t.Errorf("%q, %v", version, err)
	}
	conn.Close(ctx)
	// As when this process is killed, which takes the client with it.
	if err := db.client.Kill(); err != nil {
		t.Fatal(err)
	}
	for {
		out, err := exec.CommandContext(ctx, "docker", "ps", "-aq", "--filter", "ancestor="+name).CombinedOutput()
		if err != nil {
			t.Fatalf("the container is left: %s, %v", out, err)
		}
		if strings.TrimSpace(string(out)) == "" {
			break
		}
	}
	db.Close()
}

// While an image is downloaded, the client of Docker reads nothing that could end it.
func TestADownloadEndsWithItsContext(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte("#!/bin/sh\nexec sleep 600\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	ended := make(chan error, 1)
	go func() { // until the end of the test program if it hangs
		_, err := startContainer(ctx)
		ended <- err
	}()
	select {
	case err := <-ended:
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("it still waits for the download")
	}
}

// Where there is no PostgreSQL, the message says how to get one, in a line for each system.
func TestWhereThereIsNoDatabase(t *testing.T) {
	for _, want := range []string{"apt install", "dnf install", "brew install", "winget install", "-db postgres://"} {
		if lines := strings.Count(errNoPostgres.Error(), want); lines != 1 {
			t.Errorf("%q is there %d times: %v", want, lines, errNoPostgres)
		}
	}
}

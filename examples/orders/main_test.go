package main

import (
	"bufio"
	"bytes"
	"go/parser"
	"go/token"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// TestMain runs the test binary as the orders command if ORDERS_MAIN is set.
func TestMain(m *testing.M) {
	if os.Getenv("ORDERS_MAIN") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func orders(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	proc.RestoreSignals()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(os.Environ(), "ORDERS_MAIN=1", "DATABASE_URL=")
	return cmd
}

func outcome(t *testing.T, args ...string) (text string, status int) {
	t.Helper()
	cmd := orders(t, args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func TestDefaultCommandServesUntilInterrupted(t *testing.T) {
	pgproc.Require(t)
	cmd := orders(t, "-listen", "127.0.0.1:0")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var url, dsn string
	lines := bufio.NewScanner(out)
	for dsn == "" && lines.Scan() {
		if found := regexp.MustCompile(`http://\S+`).FindString(lines.Text()); url == "" {
			url = found
		}
		if _, after, ok := strings.Cut(lines.Text(), "DATABASE_URL="); ok {
			dsn = strings.Trim(after, "'")
		}
	}
	if url == "" || dsn == "" {
		cmd.Process.Kill()
		t.Fatalf("startup output lacks the URL or DSN: %v\n%s", cmd.Wait(), &stderr)
	}
	go func() { // exits with the process
		for lines.Scan() {
			t.Log(lines.Text())
		}
	}()

	for _, replayed := range []string{"", "true"} {
		r, err := http.NewRequestWithContext(t.Context(), "POST", url+"/orders", strings.NewReader(`{"productId":42,"quantity":1}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header = http.Header{"X-User": {"u1001"}, "Idempotency-Key": {"req-001"}, "Content-Type": {"application/json"}}
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != 201 || res.Header.Get("Location") != "/orders/o1001" || res.Header.Get("Idempotent-Replayed") != replayed {
			t.Errorf("%d %v", res.StatusCode, res.Header)
		}
	}
	for _, c := range []struct {
		args   string
		want   string
		status int
	}{
		{"check", "are consistent", 0},
		{"resume 42", "was not halted", 1},
		{"settle o1001 cancelled", "o1001 is not UNCLEAR", 1},
	} {
		name, rest, _ := strings.Cut(c.args, " ")
		if text, status := outcome(t, append([]string{name, "-db", dsn}, strings.Fields(rest)...)...); status != c.status || !strings.Contains(text, c.want) {
			t.Errorf("%s: %d %s", c.args, status, text)
		}
	}

	t.Run("settle", func(t *testing.T) { testSettle(t, dsn) })

	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, &stderr)
	}
	if _, err := http.Get(url); err == nil {
		t.Error("server still responds after shutdown")
	}
}

// testSettle checks that settle stores a transaction only if it succeeds.
func testSettle(t *testing.T, dsn string) {
	db, err := pgx.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close(t.Context())
	for _, c := range []struct {
		status, transaction string
		exit                int
		want                string
	}{
		{"PAYING", "t17", 1, "PAYING"},
		{"CANCELLED", "t17", 1, "CANCELLED"},
		{"UNCLEAR", "", 2, "UNCLEAR"},
		{"UNCLEAR", "t17", 0, "PAID t17"},
	} {
		var id, got string
		if err := db.QueryRow(t.Context(), `WITH new AS (
				INSERT INTO orders (user_id, product_id, quantity, address_version, request_fingerprint, amount_cents, status, due_at)
				VALUES (random(), 42, 1, '', '', 1999, $1, NULL) RETURNING order_id
			)
			INSERT INTO payments (payment_request_id, order_id, amount_cents) SELECT order_id, order_id, 1999 FROM new RETURNING order_id`,
			c.status).Scan(&id); err != nil {
			t.Fatal(err)
		}
		text, exit := outcome(t, "settle", "-db", dsn, id, "paid", c.transaction)
		if err := db.QueryRow(t.Context(), "SELECT concat_ws(' ', status, transaction) FROM orders JOIN payments USING (order_id) WHERE order_id = $1", id).Scan(&got); err != nil {
			t.Fatal(err)
		}
		if exit != c.exit || got != c.want {
			t.Errorf("%s order, transaction %q: exit status %d and %q, want %d and %q\n%s", c.status, c.transaction, exit, got, c.exit, c.want, text)
		}
	}
}

func TestVersion(t *testing.T) {
	for _, arg := range []string{"version", "-version", "--version"} {
		if text, status := outcome(t, arg); status != 0 || !strings.HasPrefix(text, "orders ") || !strings.Contains(text, runtime.Version()) {
			t.Errorf("%s: %d %s", arg, status, text)
		}
	}
}

// Repeated SIGHUPs from a closing terminal must not cut cleanup short. A later
// interrupt must terminate the process even while it is blocked on stdin.
func TestSecondInterruptTerminatesProcess(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("requires Unix signals")
	}
	cmd := orders(t, "scene")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	answers := bufio.NewScanner(out)
	for n := range 3 {
		if _, err := io.WriteString(in, "{}\n"); err != nil || !answers.Scan() {
			t.Fatalf("process exited after signal %d: %v, %v", n, err, cmd.Wait())
		}
		if n < 2 {
			cmd.Process.Signal(syscall.SIGHUP)
		}
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // the process is killed when the test ends
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
		cmd.Process.Signal(os.Interrupt)
		select {
		case <-ended:
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
	t.Error("process still running after repeated interrupts")
}

func TestUsageErrors(t *testing.T) {
	t.Setenv("PGHOST", t.TempDir()) // a command that connects by mistake finds no server
	for args, want := range map[string]string{
		"shop":              `unknown command "shop"`,
		"-port 1":           "-port",
		"serve":             "-db is missing",
		"check":             "-db is missing",
		"page x.html":       "want -o FILE",
		"drill luck":        "unknown drill luck",
		"settle -db x=y o1": "settle o1001 paid",
		"resume -db x=y":    "resume 42",
	} {
		if text, status := outcome(t, strings.Fields(args)...); status != 2 || !strings.Contains(text, want) {
			t.Errorf("%s: %d %s", args, status, text)
		}
	}
	if text, status := outcome(t, "help"); status != 0 || !strings.Contains(text, "orders serve") {
		t.Errorf("help: %d %s", status, text)
	}
}

// Package shop must import no example or internal packages, because users copy it.
func TestShopIsSelfContained(t *testing.T) {
	files, err := filepath.Glob("shop/*.go")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range file.Imports {
			if strings.Contains(i.Path.Value, "/examples/") || strings.Contains(i.Path.Value, "/internal/") {
				t.Errorf("%s imports %s", name, i.Path.Value)
			}
		}
	}
}

// Every problem type URL must point to a README heading.
func TestEveryProblemIsExplained(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob("shop/*.go")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`NewProblem\(http\.\w+, "([a-z-]+)"`).FindAllSubmatch(text, -1) {
			found++
			if !bytes.Contains(readme, []byte("\n### "+string(m[1])+"\n")) {
				t.Errorf("%s returns problem %s, which has no README heading", name, m[1])
			}
		}
	}
	if found < 10 {
		t.Errorf("found %d problems", found)
	}
}

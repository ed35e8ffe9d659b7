package released

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

func TestOrdersIsCompatible(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	program := build(t, "../../examples/orders")
	t.Run("exit statuses", func(t *testing.T) {
		r := newExecutable(program)
		r.check(t, 0, "version")
		r.check(t, 2, "unknown")
		for _, command := range []string{"check", "drill"} {
			r.check(t, 1, command+" -db", "host="+t.TempDir()) // no socket is there
			r.check(t, 2, command+" -unknown")
			checkInterrupt(t, func(addr string) process { return r.start(t, command+" -db", "postgres://"+addr) })
		}
	})
	t.Run("routes and metrics", func(t *testing.T) {
		url := startOrders(t, program)
		for _, line := range readLines(t, "orders/routes.txt") {
			// Each line holds a status, a method, a path and an optional body.
			f := strings.SplitN(line+" ", " ", 4)
			var status int
			var body string
			// Retry, because the service may not be ready yet.
			if !poll.BecomesTrue(func() bool {
				status, body = sendRequest(t, f[1], url+f[2], f[3])
				return status != http.StatusServiceUnavailable
			}) || strconv.Itoa(status) != f[0] || body == "404 page not found\n" {
				t.Errorf("%s %s = %d %q, want %s from the route's handler", f[1], f[2], status, body, f[0])
			}
		}
		// Each scrape reaches one instance, and background jobs record some metrics.
		missing := readLines(t, "orders/metrics.txt")
		if !poll.BecomesTrue(func() bool {
			_, body := sendRequest(t, "GET", url+"/metrics", "")
			missing = slices.DeleteFunc(missing, func(series string) bool { return hasSeries(body, series) })
			return len(missing) == 0
		}) {
			t.Errorf("missing metrics: %q", missing)
		}
	})
}

// hasSeries reports whether metrics has a sample of series. A * in series stands for
// any other labels.
func hasSeries(metrics, series string) bool {
	return regexp.MustCompile("(?m)^" + strings.ReplaceAll(regexp.QuoteMeta(series), `\*`, ".*") + " ").MatchString(metrics)
}

// startOrders starts the example service on a new database and returns its URL.
func startOrders(t *testing.T, program string) (url string) {
	t.Helper()
	pgproc.Require(t)
	db, err := pgproc.Start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), program, "-db", db.DSN("postgres"), "-listen", "127.0.0.1:0")
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 30 * time.Second
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	example := regexp.MustCompile(`http://127\.0\.0\.1:\d+/orders`)
	if !poll.BecomesTrue(func() bool {
		url = example.FindString(readFile(t, log.Name()))
		return url != ""
	}) {
		t.Fatalf("orders did not print its URL:\n%s", readFile(t, log.Name()))
	}
	return strings.TrimSuffix(url, "/orders")
}

// sendRequest sends an authenticated request and returns the status and body.
func sendRequest(t *testing.T, method, url, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"X-User": {"u1001"}, "Idempotency-Key": {"req-001"}, "Content-Type": {"application/json"}}
	resp, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(data)
}

package redlock

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// guideMain serves one request with the functions of the guide, and shuts down in the
// documented order. Its arguments are an address, a password and a mode.
const guideMain = `package main

import (
	"context"; "errors"; "fmt"; "log/slog"; "net/http"; "net/http/httptest"; "os"; "time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/tracelog"
	"github.com/redis/go-redis/v9"
)

var bestEffort = os.Args[3] == "best-effort"

func main() {
	ctx, stop := context.WithCancel(context.Background())
	client := redis.NewClient(&redis.Options{Addr: os.Args[1], Password: os.Args[2]})
	locker, err := openLocker(ctx, client)
	if err != nil {
		panic(err)
	}
	work := func(context.Context, *redlock.Lease) error { return nil }
	leading, limited, done := make(chan struct{}), make(chan bool, 1), make(chan error)
	hung := func(ctx context.Context, _ *redlock.Lease) error { <-ctx.Done(); limited <- true; return ctx.Err() }
	time.AfterFunc(time.Minute, func() { panic("the service hangs") })
	lead := func(ctx context.Context, _ *redlock.Lease) { close(leading); <-ctx.Done() }
	go func() { done <- runLeader(ctx, locker, lead) }()
	go func() { reportHourly(ctx, locker, hung); done <- nil }()
	response := httptest.NewRecorder()
	handle(locker, work)(response, httptest.NewRequest("POST", "/", nil))
	fmt.Println("status", response.Code)
	if response.Code != http.StatusServiceUnavailable {
		<-leading
		<-limited
	}
	stop()
	fmt.Println("shutdown:", errors.Join(<-done, <-done, locker.Close(context.Background()), client.Close()))
}
`

func TestProductionGuideService(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	program := guideMain
	for name, page := range map[string]string{"openLocker": "production", "handle": "locks", "reportHourly": "jobs", "runLeader": "jobs"} {
		program += goSnippet(t, "../docs/"+page+".md", "func "+name+"(")
	}
	program = strings.NewReplacer(
		`KeyPrefix: "lock:"`, `KeyPrefix: "lock:", BestEffort: bestEffort`,
		"time.Until(time.Now().Truncate(time.Hour).Add(time.Hour))", "100*time.Millisecond", "50*time.Minute", "time.Millisecond",
		"WithMaxWait(time.Second)", "WithMaxWait(5*time.Second)", // allow for a busy machine
	).Replace(program)
	binary := buildProgram(t, program)
	for _, test := range []struct {
		name, mode, password string
		setUp                []any // a command for the server
		status               int
		wantLog              string
	}{
		{name: "free", mode: "best-effort", status: 200},
		{name: "held", mode: "best-effort", setUp: []any{"set", "lock:stock:42", "other"}, status: 429},
		{name: "wrong password", mode: "best-effort", password: "wrong", setUp: []any{"config", "set", "requirepass", "right"}, status: 503, wantLog: "WRONGPASS"},
		{name: "first use", mode: "default", status: 503, wantLog: "WARN no locks yet"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			server := startServer(t, redisproc.Options{})
			if test.setUp != nil {
				server.do(t, test.setUp...)
			}
			out, err := exec.CommandContext(t.Context(), binary, server.Addr(), test.password, test.mode).CombinedOutput()
			for _, want := range []string{fmt.Sprint("status ", test.status), test.wantLog, "shutdown: <nil>"} {
				if err != nil || !strings.Contains(string(out), want) {
					t.Fatalf("want %q, got error %v and output\n%s", want, err, out)
				}
			}
			t.Logf("%s", out)
		})
	}
}

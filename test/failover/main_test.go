package failover

import (
	"context"
	"flag"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/tools/command"
)

// testTimeout leaves room for the 30 seconds for which a stalled sentinel is
// passive.
const testTimeout = 2 * time.Minute

func TestMain(m *testing.M) {
	if settings, ok := os.LookupEnv(workerVariable); ok {
		runWorkerProcess(settings)
		return
	}
	redis.SetLogger(discardLogger{})
	flag.Set("test.parallel", "8") // the command line is parsed later
	os.Exit(m.Run())
}

type discardLogger struct{}

func (discardLogger) Printf(context.Context, string, ...any) {}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
}

// scenario marks t as a slow, parallel test on real servers.
func scenario(t *testing.T) context.Context {
	t.Helper()
	skipIfShort(t)
	redisproc.RequireStrict(t)
	t.Parallel()
	return testContext(t)
}

func testContext(t *testing.T) context.Context {
	if !testing.Short() { // slow tests run redlock, whose first build must not count toward their limit
		command.Check(t, command.ExitOK, "", "version")
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// subtests runs a subtest for each entry, all at once, and waits for them. Unlike
// parallel subtests, they do not count toward the limit of -parallel.
func subtests[T any](t *testing.T, cases map[string]T, test func(t *testing.T, name string, c T)) {
	var running sync.WaitGroup
	for name, c := range cases {
		running.Go(func() { t.Run(name, func(t *testing.T) { test(t, name, c) }) })
	}
	running.Wait()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pause waits for d, and returns false if ctx is done first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// wantText fails t unless err mentions all of words.
func wantText(t *testing.T, err error, words ...string) {
	t.Helper()
	t.Log(err)
	for _, word := range words {
		if err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("got error %v, want one that mentions %q", err, word)
		}
	}
}

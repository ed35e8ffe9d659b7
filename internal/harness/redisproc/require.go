package redisproc

import (
	"os"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// Require skips the test if no server executable is found. It fails the test
// instead if the environment variable CI is "true" or REDIS_SERVER is set.
func Require(tb proc.TB) {
	tb.Helper()
	_, err := Find()
	if err != nil && os.Getenv("REDIS_SERVER") != "" {
		tb.Fatalf("%v", err)
		return
	}
	proc.Require(tb, "Redis server", err)
}

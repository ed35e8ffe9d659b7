package redisproc

import "os"

// TB is the subset of testing.TB that [Require] uses. It avoids linking package
// testing into programs that import this package.
type TB interface {
	Helper()
	Skipf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Require skips the test if no server executable is found. It fails the test
// instead if the environment variable CI is "true" or REDIS_SERVER is set.
func Require(tb TB) {
	tb.Helper()
	_, err := Find()
	switch {
	case err == nil:
	case os.Getenv("CI") == "true" || os.Getenv("REDIS_SERVER") != "":
		tb.Fatalf("a real server is required when CI=true or REDIS_SERVER is set: %v", err)
	default:
		tb.Skipf("no Redis server: %v", err)
	}
}

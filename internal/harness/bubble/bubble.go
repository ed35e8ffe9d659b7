// Package bubble runs tests in virtual time, with seeded randomness.
//
// A test's first run in a process has seed 1, or the value of the environment variable
// QUORUMLOCK_SEED, and each repeat under -count has the next seed. The seed does not
// determine the order of goroutines that are ready at the same virtual time, so a test
// must hold for every order, and a failure may take several runs to reproduce.
package bubble

import (
	"cmp"
	"os"
	"runtime"
	"strconv"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
)

const seedVariable = "QUORUMLOCK_SEED"

// A run is one execution of a test.
type run struct {
	t       *testing.T
	seed    uint64
	bubbles uint64 // number of calls to Test
}

// latest holds the latest run of each test, by name. Tests that use it are not parallel.
var latest = map[string]*run{}

// Test is like [synctest.Test], but seeds crypto/rand, and thus package random, and logs
// the seed. If a test calls it several times, each bubble gets different numbers. The seed
// affects the whole process, so neither t nor its ancestors may be parallel.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	r := currentRun(t)
	cryptotest.SetGlobalRandom(t, r.seed<<32+r.bubbles)
	r.bubbles++
	if raceEnabled {
		// The race detector of Go 1.26 can crash if two threads run timers of one bubble.
		// It finds races on one thread too, and randomizes the order of goroutines.
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, f)
}

func currentRun(t *testing.T) *run {
	t.Helper()
	r := latest[t.Name()]
	switch {
	case r == nil:
		text := cmp.Or(os.Getenv(seedVariable), "1")
		seed, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			t.Fatalf("%s is %q, want a number from 0 to 4294967295", seedVariable, text)
		}
		r = &run{t: t, seed: seed}
	case r.t != t:
		r = &run{t: t, seed: r.seed + 1}
	default:
		return r
	}
	latest[t.Name()] = r
	t.Logf("%s=%d", seedVariable, r.seed) // logged first, because a deadlock ends the process
	return r
}

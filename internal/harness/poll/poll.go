// Package poll waits for conditions in tests and in their harness. Each function checks
// its condition at once, and then after each pause, on the caller's goroutine. A time
// limit does not interrupt a check.
package poll

import (
	"context"
	"fmt"
	"time"
)

// timeout limits the functions that take no context. It allows for containers on a busy
// machine. A passing test never reaches it.
const timeout = 3 * time.Minute

// TB is the subset of testing.TB that this package uses. It avoids linking package
// testing into programs that import the harness.
type TB interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Until calls done every 5 ms until it returns true. After three minutes, it stops the
// test with a message that includes what, a description of the condition.
func Until(t TB, what string, done func() bool) {
	t.Helper()
	if !frequent.wait(done) {
		t.Fatalf("timed out after %v waiting for: %s", timeout, what)
	}
}

// UntilWithBackoff is like [Until], for a condition that is expensive to check. Its pauses
// double from 1 ms to 100 ms.
func UntilWithBackoff(t TB, what string, done func() bool) {
	t.Helper()
	if !backoff.wait(done) {
		t.Fatalf("timed out after %v waiting for: %s", timeout, what)
	}
}

// BecomesTrue is like [UntilWithBackoff], but reports whether done returned true in time.
func BecomesTrue(done func() bool) bool {
	return backoff.wait(done)
}

// Equal calls get every 5 ms until it returns want. After three minutes, it fails the test
// with what and the last value, and returns.
func Equal[T comparable](t TB, what string, want T, get func() T) {
	t.Helper()
	var got T
	equal := frequent.wait(func() bool {
		got = get()
		return got == want
	})
	if !equal {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// Retry calls check every 20 ms until it returns nil. If ctx is done first, the error wraps
// ctx.Err and includes the last error that check returned before then, or else its first.
func Retry(ctx context.Context, check func() error) error {
	var reason error
	for {
		err := check()
		if err == nil {
			return nil
		}
		// A check that ctx has interrupted says nothing about the condition.
		if reason == nil || ctx.Err() == nil {
			reason = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %v", ctx.Err(), reason)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// NoError is like [Retry], but stops the test if ctx is done first.
func NoError(ctx context.Context, t TB, check func() error) {
	t.Helper()
	if err := Retry(ctx, check); err != nil {
		t.Fatalf("%v", err)
	}
}

// A schedule is a series of pauses that double from first to longest.
type schedule struct{ first, longest time.Duration }

var (
	// Some tests rely on frequent checks to observe a state that lasts only briefly.
	frequent = schedule{first: 5 * time.Millisecond, longest: 5 * time.Millisecond}
	backoff  = schedule{first: time.Millisecond, longest: 100 * time.Millisecond}
)

// wait calls done until it returns true, and reports whether it did so before the timeout.
func (s schedule) wait(done func() bool) bool {
	deadline := time.Now().Add(timeout)
	pause := s.first
	for !done() {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(pause)
		pause = min(2*pause, s.longest)
	}
	return true
}

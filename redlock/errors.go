package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var (
	// ErrHeld means that too many nodes hold the key for other clients to leave
	// a quorum, or that the key changed hands between the last attempts.
	// Wait, or try later. Waiting does not help if the error says that the
	// caller holds the lock itself, or that the key's value is not a lock.
	ErrHeld = errors.New("held by another")

	// ErrNoQuorum: too few nodes have voted. Whether the lock is free is not
	// known; nodes are down, out of reach, in quarantine after a restart, or no
	// voters, or have lost what they had just granted, and each Vote says which.
	// Alarm somebody.
	ErrNoQuorum = errors.New("no quorum")

	// ErrTooSlow: a quorum granted, but by then the validity was used up.
	ErrTooSlow = errors.New("too slow: a quorum granted, but no validity was left")

	// ErrLost: the lease was ours and is not any more. Stop.
	ErrLost = errors.New("lease lost")

	// ErrReleased: the lease has been released by its holder.
	ErrReleased = errors.New("lease released")

	// ErrClosed: the Locker is closed.
	ErrClosed = errors.New("locker closed")

	// ErrInvalid: a setting, key or duration that cannot be used. The error
	// names it and what would be right; nothing was sent.
	ErrInvalid = errors.New("invalid")
)

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}

// AttemptError says why an operation on a key did not succeed. It wraps its
// causes: one of the sentinels of this package, and the context's error where
// that ended a wait.
type AttemptError struct {
	Op          string // acquire, extend, release, inspect, hand over, take over or resume
	Key         string
	Attempts    int           // how many rounds were tried, 0 if the nodes were never asked
	Elapsed     time.Duration // from the call to its end
	Local       bool          // a valid lease of this process holds the key; no node was asked
	Votes       []Vote        // of the last round, one per node
	causes      []error
	interrupted bool          // by the end of its context, or of the Locker
	split       bool          // the vote was split, so a retry may find the key free
	timeout     time.Duration // how long nodes had, for a try that others may share
}

// Error names the key, the cause and each node that did not grant.
func (e *AttemptError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %q: ", e.Op, e.Key)
	for i, c := range e.causes {
		if i > 0 {
			b.WriteString(": ")
		}
		b.WriteString(e.describeCause(c))
	}
	if e.Local && !errors.Is(e, errReentrant) {
		b.WriteString(" in this process; if that is the caller: a lock is not re-entrant")
	}
	granted, others := describeVotes(e.Votes)
	if n := len(e.Votes); n > 0 {
		fmt.Fprintf(&b, " (%d of %d granted, %d needed", granted, n, quorum.Majority(n))
		for _, o := range others {
			b.WriteString("; " + o)
		}
		b.WriteString(")")
	}
	return b.String()
}

// Unwrap returns the causes, for errors.Is and errors.As. The votes' errors are
// not among them: that a node timed out is not the end of the caller's context.
func (e *AttemptError) Unwrap() []error { return e.causes }

// interruptedBy returns the failure of a call that err, a context's error or
// ErrClosed, ended early. e is the latest result for the key, and may be nil.
func (e *AttemptError) interruptedBy(err error) *AttemptError {
	c := &AttemptError{}
	if e != nil {
		c = e.clone()
	}
	c.causes, c.interrupted = append([]error{err}, c.causes...), true
	return c
}

// contextError is why ctx is done: its error, and its cause if that is another. A cause that is
// this package's own, as where a group of goroutines ends with the first that fails, is
// about another operation: it is quoted, and found by no errors.Is.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if containsLockError(cause) {
		return fmt.Errorf("%w: %v", err, cause)
	}
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// containsLockError reports whether err's tree has an error of this package.
func containsLockError(err error) bool {
	for _, sentinel := range []error{ErrHeld, ErrNoQuorum, ErrTooSlow, ErrLost, ErrReleased, ErrClosed, ErrInvalid} {
		if errors.Is(err, sentinel) {
			return true
		}
	}
	return errors.As(err, new(*AttemptError))
}

// describeCause is a cause of a failure. Where all who deny the key name one holder, it is he.
func (e *AttemptError) describeCause(cause error) string {
	name := ""
	for _, v := range e.Votes {
		switch {
		case v.Vote != quorum.Denied || v.Holder == "":
		case v.HolderName == "", name != "" && name != v.HolderName:
			return cause.Error()
		default:
			name = v.HolderName
		}
	}
	if name == "" || !errors.Is(cause, ErrHeld) || cause.Error() != ErrHeld.Error() {
		return cause.Error()
	}
	return "held by " + name
}

// joinedError is like the result of errors.Join, but prints on one line so that it
// makes one log entry.
type joinedError struct{ errs []error }

func joinErrors(errs ...error) error {
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return &joinedError{errs}
}

func (e *joinedError) Unwrap() []error { return e.errs }

func (e *joinedError) Error() string {
	const most = 20 // a call on many keys may have an error for each
	var texts []string
	for _, err := range e.errs[:min(most, len(e.errs))] {
		texts = append(texts, err.Error())
	}
	if len(e.errs) > most {
		texts = append(texts, fmt.Sprintf("and %d more", len(e.errs)-most))
	}
	return strings.Join(texts, "; ")
}

// newAttemptError returns an AttemptError with the given causes.
func newAttemptError(causes ...error) *AttemptError { return &AttemptError{causes: causes} }

// outcomeError returns the error for a round that ended with outcome but gave
// the caller no result.
func (l *Locker) outcomeError(ctx context.Context, outcome quorum.Outcome) error {
	switch {
	case outcome == quorum.Won:
		return ErrTooSlow
	case outcome == quorum.Refused:
		return ErrHeld
	case ctx.Err() != nil:
		return contextError(ctx)
	case l.isClosing():
		return ErrClosed
	}
	return ErrNoQuorum
}

func (e *AttemptError) clone() *AttemptError {
	c := *e
	c.Votes = slices.Clone(e.Votes)
	return &c
}

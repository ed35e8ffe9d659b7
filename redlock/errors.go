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

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}

// Vote is what one node said to an operation.
type Vote struct {
	Node string
	Vote quorum.Vote
	// RTT is how long the answer took, queueing included; 0 without answer.
	RTT time.Duration
	// Holder is the digest of the token that the key held instead, if known.
	Holder string
	// HolderName is the Config.Name of who holds it, if he has one.
	HolderName string
	// Remaining is how long the key has left, where that was asked: by Inspect.
	Remaining time.Duration
	// Foreign: what the key held is a value that no lock of this library has written.
	// It is a key of the application, and then nobody gets the lock before it is gone, or
	// another program's lock.
	Foreign bool
	// Quarantined is how much longer nothing that the node grants counts; 0 if it
	// does. Vote is then Unknown, or Unsent, and Err a *QuarantineError.
	Quarantined time.Duration
	// Err is why there is no definite answer. With quorum.Denied it says that the
	// key holds something that is no lock: nobody gets it before that is gone.
	Err error
}

// String describes the vote, without secrets.
func (v Vote) String() string {
	switch {
	case v.Err != nil:
		return fmt.Sprintf("%s %s: %v", v.Node, v.Vote, v.Err)
	case v.Foreign:
		return fmt.Sprintf("%s %s: held by %s, %v", v.Node, v.Vote, v.Holder, errForeign)
	case v.Holder != "":
		return fmt.Sprintf("%s %s: %s", v.Node, v.Vote, heldBy(v.HolderName, v.Holder, v.Remaining))
	}
	return fmt.Sprintf("%s %s", v.Node, v.Vote)
}

// AttemptError says why an operation on a key did not succeed. It wraps its
// causes: one of the sentinels of this package, and the context's error where
// that ended a wait.
type AttemptError struct {
	Op       string // acquire, extend, release, inspect, hand over, take over or resume
	Key      string
	Attempts int           // how many rounds were tried, 0 if the nodes were never asked
	Elapsed  time.Duration // from the call to its end
	Local    bool          // a valid lease of this process holds the key; no node was asked
	Votes    []Vote        // of the last round, one per node
	causes   []error
	cutShort bool          // by the end of its context, or of the Locker
	split    bool          // the vote was split, so a retry may find the key free
	patience time.Duration // how long nodes had, for a try that others may share
}

// Error names the key, the cause and each node that did not grant.
func (e *AttemptError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %q: ", e.Op, e.Key)
	for i, c := range e.causes {
		if i > 0 {
			b.WriteString(": ")
		}
		b.WriteString(e.inWords(c))
	}
	if e.Local && !errors.Is(e, errReentrant) {
		b.WriteString(" in this process; if that is the caller: a lock is not re-entrant")
	}
	granted, others := inWords(e.Votes)
	if n := len(e.Votes); n > 0 {
		fmt.Fprintf(&b, " (%d of %d granted, %d needed", granted, n, quorum.Majority(n))
		for _, o := range others {
			b.WriteString("; " + o)
		}
		b.WriteString(")")
	}
	return b.String()
}

// inWords is how many votes were granted, and what the others were. Nodes in
// quarantine are so for one reason, mostly: several are named together, with the
// one that is so longest.
func inWords(votes []Vote) (granted int, others []string) {
	var names []string
	var longest *QuarantineError
	for _, v := range votes {
		var why *QuarantineError
		switch {
		case v.Vote == quorum.Granted:
			granted++
		case errors.As(v.Err, &why):
			names = append(names, v.Node)
			if longest == nil || why.For > longest.For {
				longest = why
			}
		default:
			others = append(others, v.String())
		}
	}
	if longest == nil {
		return granted, others
	}
	who := strings.Join(names, ", ")
	switch len(names) {
	case 1:
		who += " unknown:"
	case len(votes):
		who = fmt.Sprintf("%d nodes", len(names))
	}
	return granted, slices.Insert(others, 0, fmt.Sprintf("%s %v", who, longest))
}

// Unwrap returns the causes, for errors.Is and errors.As. The votes' errors are
// not among them: that a node timed out is not the end of the caller's context.
func (e *AttemptError) Unwrap() []error { return e.causes }

// interruptedBy returns the failure of a call that err, a context's error or
// ErrClosed, ended early. e is the latest result for the key, and may be nil.
func (e *AttemptError) interruptedBy(err error) *AttemptError {
	c := &AttemptError{}
	if e != nil {
		c = e.copied()
	}
	c.causes, c.cutShort = append([]error{err}, c.causes...), true
	return c
}

// ended is why ctx is done: its error, and its cause if that is another. A cause that is
// this package's own, as where a group of goroutines ends with the first that fails, is
// about another operation: it is quoted, and found by no errors.Is.
func ended(ctx context.Context) error {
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

// heldBy is who holds a key, in words.
func heldBy(name, digest string, left time.Duration) string {
	who := digest
	if name != "" {
		who = fmt.Sprintf("%s (%s)", name, digest)
	}
	if left > 0 {
		return fmt.Sprintf("held by %s for %v more", who, max(left.Round(100*time.Millisecond), time.Millisecond))
	}
	return "held by " + who
}

// inWords is a cause of a failure. Where all who deny the key name one holder, it is he.
func (e *AttemptError) inWords(cause error) string {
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

// several are errors that came together. errors.Join would make a line of each, and a log an
// entry of each line.
type several struct{ errs []error }

func inOneLine(errs ...error) error {
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return &several{errs}
}

func (e *several) Unwrap() []error { return e.errs }

func (e *several) Error() string {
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

// failed returns an AttemptError with the given causes.
func failed(causes ...error) *AttemptError { return &AttemptError{causes: causes} }

// verdict returns the error for a round that ended with outcome but gave
// the caller no result.
func (l *Locker) verdict(ctx context.Context, outcome quorum.Outcome) error {
	switch {
	case outcome == quorum.Won:
		return ErrTooSlow
	case outcome == quorum.Refused:
		return ErrHeld
	case ctx.Err() != nil:
		return ended(ctx)
	case l.isClosing():
		return ErrClosed
	}
	return ErrNoQuorum
}

func (e *AttemptError) copied() *AttemptError {
	c := *e
	c.Votes = slices.Clone(e.Votes)
	return &c
}

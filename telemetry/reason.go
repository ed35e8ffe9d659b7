package telemetry

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/redlock"
)

// causes maps errors to values of the error.type attribute. The first match
// wins. An interrupted wait returns an error that wraps both a context error
// and the reason for waiting, such as ErrHeld. The reason is more useful, so
// context errors come last. Error text is never used as an attribute.
var causes = []struct {
	name string
	is   error
}{
	{"lost", redlock.ErrLost},
	{"lost", idempotency.ErrLeaseLost},
	{"held", redlock.ErrHeld},
	{"no_quorum", redlock.ErrNoQuorum},
	{"too_slow", redlock.ErrTooSlow},
	{"closed", redlock.ErrClosed},
	{"unavailable", idempotency.ErrStoreUnavailable}, // includes store timeouts
	{"deadline_exceeded", context.DeadlineExceeded},
	{"canceled", context.Canceled},
}

// reasons holds the error.type attribute sets, indexed by the result of
// reasonOf. Index 0 means success and has no attribute.
var reasons = errorTypes("lost", "held", "no_quorum", "too_slow", "closed", "deadline_exceeded", "canceled", "unavailable", "unstored", other)

func errorTypes(names ...string) []attrs {
	all := []attrs{nil}
	for _, name := range names {
		all = append(all, attrs{errorType.String(name)})
	}
	return all
}

// indexOf returns the index of the entry in set with the given value, or the
// last index if there is none.
func indexOf(set []attrs, value string) int {
	for i, a := range set {
		if len(a) > 0 && a[0].Value.AsString() == value {
			return i
		}
	}
	return len(set) - 1
}

func reasonOf(err error) int {
	if err == nil {
		return 0
	}
	for _, c := range causes {
		if errors.Is(err, c.is) {
			return indexOf(reasons, c.name)
		}
	}
	return len(reasons) - 1
}

// fenceVerdicts holds the error.type attribute sets for fenced writes, indexed
// by the result of fenceVerdict.
var fenceVerdicts = errorTypes("stale", "condition", "no_row", other)

func fenceVerdict(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, fence.ErrStale):
		return 1
	case errors.Is(err, fence.ErrCondition):
		return 2
	case errors.Is(err, fence.ErrNoRow):
		return 3
	}
	return 4
}

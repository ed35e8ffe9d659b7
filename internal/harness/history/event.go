package history

import (
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/quorum"
)

// An Op is the kind of operation that an [Event] records.
type Op string

const (
	OpAcquire Op = "acquire" // the client acquires a lease
	OpExtend  Op = "extend"  // the client extends a lease
	OpRelease Op = "release" // the client releases a lease
	OpAppend  Op = "append"  // the client writes to a fenced store
	OpLost    Op = "lost"    // the client is notified that a lease is lost
)

// An Outcome is the result of an operation. The zero Outcome marks the event
// for a call, which has no result yet.
type Outcome string

// An operation that never returned has the outcome Unknown.
const (
	OK      Outcome = "ok"      // succeeded
	Fail    Outcome = "fail"    // definitely failed
	Unknown Outcome = "unknown" // may take effect at any time until the run ends
)

// An Event is a call, return or notification observed by a client. An operation
// has one event without an Outcome, recorded just before the call, and another
// recorded just after the return. Only the calls of acquire and append and the
// returns of acquire and extend are required. A missing return means [Unknown].
//
// Events contain no secrets: lock tokens appear only as digests.
type Event struct {
	At      time.Duration `json:"at_ns"`             // time since the start of the run; must be positive
	Client  int           `json:"client"`            // client ID; must not be negative
	Lease   int           `json:"lease"`             // per-client ID of the acquire and its lease, starting at 1
	Op      Op            `json:"op"`                // kind of operation
	Outcome Outcome       `json:"outcome,omitempty"` // empty for calls and OpLost
	Key     string        `json:"key"`               // the lease's key, also for appends

	// Results of an acquire. Until is also set by a successful extension.
	Token string            `json:"token,omitempty"`    // digest of the lock token
	Fence fence.Token       `json:"fence,omitempty"`    // fencing token, or zero
	Until time.Duration     `json:"until_ns,omitempty"` // end of validity
	Votes map[string]string `json:"votes,omitempty"`    // quorum.Vote strings by node; informational only

	Element string `json:"element,omitempty"` // the appended value; must be unique

	// The kind of lease, set only by a successful acquire; see [Hold]. The call
	// for a slot may have the semaphore's name as its Key.
	Shared    bool   `json:"shared,omitempty"`
	Semaphore string `json:"semaphore,omitempty"`
	Slots     int    `json:"slots,omitempty"`
}

// check returns an error if e is malformed. It accepts an invalid fencing
// token, which is a violation by the lock and is reported by Run.Judge.
func (e Event) check() error {
	won := e.Op == OpAcquire && e.Outcome == OK
	switch {
	case e.At <= 0:
		return errors.New("at_ns: must be positive")
	case e.Client < 0:
		return errors.New("client: must not be negative")
	case e.Lease < 1:
		return errors.New("lease: must be at least 1")
	case !utf8.ValidString(e.Key + e.Element):
		return errors.New("key, element: must be valid UTF-8") // JSON encoding could make distinct invalid strings equal
	case !utf8.ValidString(e.Semaphore):
		return errors.New("semaphore: must be valid UTF-8")
	case e.Op != OpAcquire && e.Op != OpExtend && e.Op != OpRelease && e.Op != OpAppend && e.Op != OpLost:
		return fmt.Errorf("op %q: want acquire, extend, release, append or lost", e.Op)
	case e.Outcome != "" && e.Outcome != OK && e.Outcome != Fail && e.Outcome != Unknown:
		return fmt.Errorf("outcome %q: want ok, fail, unknown or an empty string", e.Outcome)
	case e.Op == OpLost && e.Outcome != "":
		return errors.New("outcome: must be empty for a lost event")
	case won || e.Op == OpExtend && e.Outcome == OK:
		// Overlaps cannot be checked without the end of validity.
		if e.Until <= 0 {
			return errors.New("until_ns: must be positive for a successful acquire or extend")
		}
	case e.Until != 0:
		return errors.New("until_ns: allowed only for a successful acquire or extend")
	}
	switch {
	case e.Fence != 0 && !won:
		return errors.New("fence: allowed only for a successful acquire")
	case (e.Shared || e.Semaphore != "" || e.Slots != 0) && !won:
		return errors.New("shared, semaphore, slots: allowed only for a successful acquire")
	case e.Slots < 0, e.Slots == 0 && e.Semaphore != "":
		return errors.New("slots: must be positive for a semaphore")
	case e.Token != "" && !isDigest(e.Token):
		return errors.New("token: must be a digest of eight lowercase hexadecimal digits") // omit the value, which may be secret
	case (e.Element != "") != (e.Op == OpAppend):
		return errors.New("element: required for append and not allowed otherwise")
	}
	for node, vote := range e.Votes {
		if !isVote(vote) {
			return fmt.Errorf("votes: %q from %s is not a valid vote", vote, node)
		}
	}
	return nil
}

// isDigest reports whether s has the format of a redlock.Token digest.
func isDigest(s string) bool {
	for _, c := range s {
		if !('0' <= c && c <= '9' || 'a' <= c && c <= 'f') {
			return false
		}
	}
	return len(s) == 8
}

func isVote(s string) bool {
	for v := quorum.Pending; v <= quorum.Unsent; v++ {
		if s == v.String() {
			return true
		}
	}
	return false
}

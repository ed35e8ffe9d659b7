package node

import (
	"fmt"
	"time"
)

// A QuarantineError reports that a node's grants temporarily do not count
// toward the quorum, because the node may have lost the key of a lock that is
// still held.
type QuarantineError struct {
	For    time.Duration // time left in the quarantine
	Why    string        // cause of the quarantine, such as "restarted 3s ago"
	MaxTTL time.Duration // longest TTL that a lost key could have had

	Cause  QuarantineCause // kind of event that started the quarantine, such as CauseRestart
	Advice string          // what to do, which is usually to wait; may be empty
}

// A QuarantineCause is the kind of event that started a quarantine. The values
// are stable and suitable as metric labels. More may be added.
type QuarantineCause string

const (
	// CauseRestart means that the server process is new.
	CauseRestart QuarantineCause = "restart"
	// CauseFailover means that another server or another copy of the data took the
	// place of the master.
	CauseFailover QuarantineCause = "failover"
	// CauseDataLoss means that a running server lost its keys, as in FLUSHALL, or
	// was temporarily a replica.
	CauseDataLoss QuarantineCause = "data_loss"
	// CauseClockJump means that the node's clock jumped ahead or runs too fast, or
	// that it was ahead of the client's on first contact.
	CauseClockJump QuarantineCause = "clock_jump"
	// CauseNewMarker means that the node's marker key was new on first contact. The
	// node either had not been used with this key prefix, or lost its data earlier.
	CauseNewMarker QuarantineCause = "new_marker"
	// CauseNewVoter means that the node was not eligible to vote until recently.
	CauseNewVoter QuarantineCause = "new_voter"
)

// Error returns the remaining time and the cause of the quarantine, and any advice.
func (e *QuarantineError) Error() string {
	text := fmt.Sprintf("quarantined for %v more: %s, MaxTTL %v", Rounded(e.For), e.Why, e.MaxTTL)
	if e.Advice != "" {
		text += " (" + e.Advice + ")"
	}
	return text
}

// Rounded rounds d up for display: to whole milliseconds if it is under a
// second, and to whole seconds otherwise.
func Rounded(d time.Duration) time.Duration {
	unit := time.Second
	if d < time.Second {
		unit = time.Millisecond
	}
	return (d + unit - 1).Truncate(unit)
}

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
}

// Error returns the remaining time and the cause of the quarantine.
func (e *QuarantineError) Error() string {
	return fmt.Sprintf("quarantined for %v more: %s, MaxTTL %v", Rounded(e.For), e.Why, e.MaxTTL)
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

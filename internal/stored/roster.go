package stored

import (
	"fmt"
	"strconv"
	"strings"
)

// A roster is the string in which a node stores the readers of a lock, or its queue of
// waiters. It has a header, the time at which its key expires, and one line for each entry:
//
//	HEADER EXPIRY
//	DEADLINE TEXT
//	DEADLINE TEXT
//
// Times are milliseconds on the roster's own clock, which reads EXPIRY minus the
// key's PTTL. The key expires with its last entry. Redis nodes write rosters with
// roster.lua.

// The headers of the two kinds of roster. Clients that do not know about readers
// take ReadersHeader for the start of a lock token.
const (
	ReadersHeader = "00000000-0000-0000-0000-000000000000 readers\nv1 "
	QueueHeader   = "quorumlock queue\nv1 "
)

// A RosterEntry is a reader or a waiter.
type RosterEntry struct {
	Deadline int64  // the last millisecond at which the entry exists
	Text     string // a reader's lock token, or an encoded [Waiter]
}

// A Roster is a decoded roster.
type Roster struct {
	Now     int64         // the reading of the roster's clock
	Entries []RosterEntry // the entries that have not expired
}

// ParseRoster decodes the value of a key whose TTL is pttl milliseconds. It reports false
// if value is not a roster with the given header, or if pttl is negative.
func ParseRoster(header, value string, pttl int64) (Roster, bool) {
	value, ok := strings.CutPrefix(value, header)
	first, value, complete := strings.Cut(value, "\n")
	expiry, err := strconv.ParseInt(first, 10, 53)
	if !ok || !complete || err != nil || first[0] == '+' || pttl < 0 {
		return Roster{}, false
	}
	r := Roster{Now: expiry - pttl}
	for line := range strings.Lines(value) {
		digits, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if deadline, err := strconv.ParseInt(digits, 10, 64); err == nil && deadline >= r.Now {
			r.Entries = append(r.Entries, RosterEntry{deadline, text})
		}
	}
	return r, true
}

// Format returns the value and the TTL, in milliseconds, of a key that stores r.
func (r Roster) Format(header string) (value string, pttl int64) {
	var lines strings.Builder
	expiry := r.Now + 1
	for _, e := range r.Entries {
		expiry = max(expiry, e.Deadline)
		fmt.Fprintf(&lines, "%d %s\n", e.Deadline, e.Text)
	}
	return fmt.Sprintf("%s%d\n%s", header, expiry, &lines), expiry - r.Now
}

// A Waiter is the content of an entry in a queue. Its encoding is
// "FLAGS TICKET ID NAME", where FLAGS has one character for each boolean, or "-".
type Waiter struct {
	Reads    bool // "r"
	Listens  bool // "l"
	Notified bool // "n"
	Ticket   int64
	ID       string
	Name     string
}

// ParseWaiter decodes the text of an entry. It leaves malformed fields zero.
func ParseWaiter(text string) Waiter {
	var fields [4]string
	copy(fields[:], strings.SplitN(text, " ", len(fields)))
	ticket, _ := strconv.ParseInt(fields[1], 10, 64)
	has := func(flag string) bool { return strings.Contains(fields[0], flag) }
	return Waiter{has("r"), has("l"), has("n"), ticket, fields[2], fields[3]}
}

// String returns the encoding of w.
func (w Waiter) String() string { return fmt.Sprintf("%s %d %s %s", w.Flags(), w.Ticket, w.ID, w.Name) }

// Flags returns the first field of the encoding.
func (w Waiter) Flags() string {
	flags := []byte("---")
	for i, set := range []bool{w.Reads, w.Listens, w.Notified} {
		if set {
			flags[i] = "rln"[i]
		}
	}
	return string(flags)
}

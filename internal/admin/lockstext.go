package admin

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/quorumlock/quorumlock/internal/cli"
)

// text formats the list for a terminal.
func (l lockList) text() string {
	var b strings.Builder
	if len(l.Locks) > 0 {
		w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "key\theld by\tfor\tvotes")
		for _, f := range l.Locks {
			votes := fmt.Sprintf("%d of %d", f.Votes, len(l.Nodes))
			if f.Uncertain {
				votes += ", may be held"
			} else if !f.Held {
				votes += ", no majority"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", f.QuotedKey, f.who(), f.remaining(), votes)
		}
		w.Flush()
	}
	for _, n := range l.Nodes {
		if n.Error != "" {
			fmt.Fprintf(&b, "cannot read %s: %s\n", n.Node, cli.Printable(n.Error))
		}
	}
	for _, key := range l.Similar {
		// Two spaces keep cli.Wrap from wrapping the key.
		fmt.Fprintf(&b, "no exact match; similar key:  %s\n", key)
	}
	if l.searchFailed {
		b.WriteString("no exact match; could not search under other prefixes\n")
	}
	if l.empty() {
		b.WriteString("no locks\n")
	}
	return b.String()
}

// who describes the holder.
func (f foundLock) who() string {
	switch {
	case f.kind == keyForeign:
		return fmt.Sprintf("another library (%s)", f.Holder)
	case f.Foreign:
		return "not a recognized lock"
	case f.Name != "":
		return fmt.Sprintf("%s (%s)", cli.Printable(f.Name), f.Holder)
	}
	return f.Holder
}

func (f foundLock) remaining() string {
	if f.LeftMS < 0 {
		return "no TTL"
	}
	return time.Duration(f.LeftMS * float64(time.Millisecond)).Round(100 * time.Millisecond).String()
}

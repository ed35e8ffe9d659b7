package admin

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// text formats the list for a terminal.
func (l lockList) text() string {
	var b strings.Builder
	if len(l.Locks) > 0 {
		w := new(table)
		fmt.Fprintln(w, "key\theld by\tfor\tvotes")
		for _, f := range l.Locks {
			l.writeRows(w, f)
		}
		w.print(&b)
	}
	if len(l.Locks) > 0 && len(l.Jobs) > 0 {
		b.WriteByte('\n')
	}
	l.writeJobs(&b)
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
	l.writeShardAdvice(&b)
	if l.empty() {
		b.WriteString("no locks\n")
	}
	return b.String()
}

// writeShardAdvice warns of two mistakes that make one lock look like several: a URL that lacks the
// clients' shards=3, and clients that use different prefixes on shards.
func (l lockList) writeShardAdvice(out io.Writer) {
	if l.hasShardTags {
		fmt.Fprintln(out, "some clients lock on three shards: add shards=3 to the Cluster's URL")
	}
	var previous foundLock
	for _, f := range l.Locks {
		if f.Held && previous.Held && f.Key == previous.Key && f.prefixLen != previous.prefixLen {
			fmt.Fprintf(out, "%s has two holders, with the prefixes %q and %q: on shards, all clients must use the same one\n",
				f.QuotedKey, f.Key[:previous.prefixLen], f.Key[:f.prefixLen])
		}
		previous = f
	}
}

// writeJobs writes the table of jobs, if there are any.
func (l lockList) writeJobs(out io.Writer) {
	if len(l.Jobs) == 0 {
		return
	}
	w := new(table)
	defer w.print(out)
	fmt.Fprintln(w, "job\tlast\tago\tby\thold or period\tcopies")
	row := func(key, event string, r *foundRecord) {
		if r == nil {
			fmt.Fprintf(w, "%s\t%s\t%s\t%[3]s\t%[3]s\t%[3]s\n", key, event, cli.NoValue)
			return
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d of %d\n",
			key, event, roundMillis(r.AgeMS), cmp.Or(cli.Printable(r.Name), cli.NoValue), cli.FormatMillis(r.HoldMS), r.Votes, len(l.Nodes))
	}
	for _, j := range l.Jobs {
		row(j.QuotedKey, "start", j.Start)
		row("", "success", j.Success)
	}
}

// writeRows writes the table's row for f, and one for each reader and waiter.
func (l lockList) writeRows(w io.Writer, f foundLock) {
	row := func(key, who, left string, votes int, remark string) {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d of %d%s\n", key, who, left, votes, len(l.Nodes), remark)
	}
	switch f.kind {
	case keyQueue:
		fmt.Fprintf(w, "%s\t%s\t%s\t%[3]s\n", f.QuotedKey, f.holderText(), cli.NoValue)
	case keyReserved:
		row(f.QuotedKey, f.holderText(), f.ttlText(), f.Votes, "")
	default:
		row(f.QuotedKey, f.holderText(), f.ttlText(), f.Votes, f.remark())
	}
	for _, r := range f.Readers {
		row("", "  reader "+describeHolder(r.Name, r.Holder), r.ttlText(), r.Votes, r.remark())
	}
	for i, waiter := range f.Waiters {
		who := fmt.Sprintf("  waiter %d, to write", i+1)
		if waiter.Shared {
			who = fmt.Sprintf("  waiter %d, to read", i+1)
		}
		if waiter.Name != "" {
			who += ": " + cli.Printable(waiter.Name)
		}
		row("", who, cli.NoValue, waiter.Votes, "")
	}
}

// holderText returns the text for the column "held by".
func (f foundLock) holderText() string {
	switch {
	case f.kind == keyForeign:
		return fmt.Sprintf("another library (%s)", f.Holder)
	case f.Foreign:
		return "not a recognized lock"
	case f.kind == keyReaders:
		return cli.Plural(len(f.Readers), "reader")
	case f.kind == keyReserved:
		return "nobody; reserved for a waiter"
	case f.kind == keyQueue:
		return "nobody"
	}
	return describeHolder(f.Name, f.Holder)
}

// describeHolder formats a holder as "name (digest of its lock token)", or as the digest alone.
func describeHolder(name, digest string) string {
	if name == "" {
		return digest
	}
	return fmt.Sprintf("%s (%s)", cli.Printable(name), digest)
}

// remark returns ", may be held" or ", no majority" to follow a vote count, or "" for a quorum.
func (t quorumStatus) remark() string {
	switch {
	case t.Uncertain:
		return ", may be held"
	case !t.Held:
		return ", no majority"
	}
	return ""
}

// ttlText formats the time until the value expires, or returns "no TTL" if it never does.
func (t quorumStatus) ttlText() string {
	if t.LeftMS < 0 {
		return "no TTL"
	}
	return roundMillis(t.LeftMS)
}

// roundMillis formats ms milliseconds to a tenth of a second.
func roundMillis(ms float64) string {
	return time.Duration(ms * float64(time.Millisecond)).Round(100 * time.Millisecond).String()
}

package admin

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// text formats the nodes, the findings and the verdict under the given title.
func (d diagnosis) text(title string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s doctor: %s\n\n", title, d.Settings.text())
	d.writeNodes(&b)
	d.writeShards(&b)
	d.writeReplication(&b)
	for _, a := range d.groupFindings() {
		fmt.Fprintf(&b, "\n%ss:\n", a.Severity)
		for _, text := range a.Texts {
			fmt.Fprintf(&b, "  %s\n", cli.Indent(text))
		}
	}
	fmt.Fprintf(&b, "\nverdict: %s\n", d.verdict())
	return b.String()
}

// writeNodes writes a table with a row for each node.
func (d diagnosis) writeNodes(out io.Writer) {
	w := new(table)
	fmt.Fprintln(w, "  node\tserver\trole\tvotes\tup\tdurable\tmemory\trtt\tclock")
	for _, n := range d.Nodes {
		row := nodeRow(n)
		for i, cell := range row {
			row[i] = cli.Printable(cell)
		}
		fmt.Fprintf(w, "  %s\n", strings.Join(row, "\t"))
	}
	w.print(out)
}

// nodeRow returns the cells of n's row in the table of nodes that the doctor command prints.
func nodeRow(n redlock.NodeReport) []string {
	const unknown = "unknown"
	f := n.Facts
	if f == nil {
		says := "no reply"
		if !strings.HasPrefix(n.WhyNot, "does not answer") {
			says = unknown // the node replied with an error
		}
		return []string{n.Node, says, cli.NoValue, "no", cli.NoValue, cli.NoValue, cli.NoValue, cli.NoValue, cli.NoValue}
	}
	role, votes, up, memory, clock := cmp.Or(f.Role, unknown), "no", unknown, cmp.Or(f.MaxMemoryPolicy, unknown), unknown
	if f.Cluster && f.ClusterNodes < 1 {
		role += ", cluster"
	} else if f.Cluster {
		role += fmt.Sprintf(", cluster of %d", f.ClusterNodes)
	}
	switch {
	case n.Votes:
		votes = "yes"
	case n.NeedsMarker:
		votes = "no (no marker)"
	case n.QuarantinedS > 0:
		votes = "in " + wholeSeconds(n.QuarantinedS).String()
		if n.QuarantineCause != "" {
			votes += " (" + strings.ReplaceAll(string(n.QuarantineCause), "_", " ") + ")"
		}
	}
	if f.RedisVersion != "" && !slices.Contains(f.Unreported, "uptime_in_seconds") {
		up = formatUptime(f.UptimeS)
	}
	if f.MaxMemory == 0 && f.MaxMemoryPolicy != "" && !slices.Contains(f.Unreported, "maxmemory") {
		memory = "no limit"
	}
	if c := n.ClockOffset; c != nil {
		clock = cli.FormatMicros(c.AheadMS * 1000)
		if c.AheadMS > 0 {
			clock = "+" + clock
		}
		if math.Abs(c.AheadMS) <= c.WithinMS { // within the measurement error
			clock = "±" + cli.FormatMicros(c.WithinMS*1000)
		}
	}
	return []string{n.Node, cmp.Or(strings.TrimSpace(f.Server+" "+f.Version), unknown), role, votes, up, string(n.Durable), memory, cli.FormatMicros(f.RoundTripMS * 1000), clock}
}

// writeShards writes the slot and the master's address of each node that is a shard and has replied.
func (d diagnosis) writeShards(out io.Writer) {
	heading := "\nshards:\n"
	for _, n := range d.Nodes {
		if f := n.Facts; f != nil && f.Slot != 0 {
			fmt.Fprintf(out, "%s  slot %-5d  master %s\n", heading, f.Slot, cli.Printable(f.Master))
			heading = ""
		}
	}
}

// writeReplication describes each master that a replica may replace.
func (d diagnosis) writeReplication(out io.Writer) {
	heading := "\nreplication:\n"
	for _, n := range d.Nodes {
		f := n.Facts
		if f == nil || f.Discovery == "" && f.Replicas == 0 {
			continue
		}
		text := cli.Plural(f.Replicas, "replica")
		if via := map[string]string{"sentinel": "Sentinel", "cluster": "Cluster"}[f.Discovery]; via != "" {
			text = via + " master with " + text
		}
		switch {
		case f.IsolationS > 0:
			text += fmt.Sprintf("; accepts writes for up to %v in a partition", wholeSeconds(f.IsolationS))
		case f.NeedsReplicas:
			text += "; rejects writes without its replicas"
		case !f.Cluster, f.ClusterShards == 1 && f.ClusterNodes > 1:
			text += "; keeps accepting writes in a partition"
		}
		fmt.Fprintf(out, "%s  %s: %s\n", heading, n.Node, text)
		heading = ""
	}
}

// secondsUntilQuorum returns the time until enough quarantines have ended for a quorum.
// It returns 0 if there is a quorum, or if waiting is not enough.
func secondsUntilQuorum(r redlock.Report) float64 {
	var ends []float64
	for _, n := range r.Nodes {
		if n.QuarantinedS > 0 && !n.NeedsMarker {
			ends = append(ends, n.QuarantinedS)
		}
	}
	slices.Sort(ends)
	if missing := r.Quorum - r.Voters; missing > 0 && missing <= len(ends) {
		return ends[missing-1]
	}
	return 0
}

// wholeSeconds converts s seconds to a Duration, rounding up to a whole second.
func wholeSeconds(s float64) time.Duration { return time.Duration(math.Ceil(s)) * time.Second }

// formatUptime formats s seconds using the two largest units, as in "11d13h".
func formatUptime(s int64) string {
	switch {
	case s >= 86400:
		return fmt.Sprintf("%dd%dh", s/86400, s/3600%24)
	case s >= 3600:
		return fmt.Sprintf("%dh%dm", s/3600, s/60%60)
	}
	return (time.Duration(s) * time.Second).String()
}

// A findingGroup holds the text of all findings of one severity.
type findingGroup struct {
	Severity redlock.Severity
	Texts    []string // one for each distinct finding, starting with the nodes that it concerns
}

// groupFindings returns the findings grouped by severity, worst first. Identical findings on
// several nodes are merged.
func (d diagnosis) groupFindings() (all []findingGroup) {
	about := make(map[string][]string) // nodes, by text
	for _, f := range d.Findings {
		about[f.Text] = append(about[f.Text], f.Node)
		if len(all) == 0 || all[len(all)-1].Severity != f.Severity {
			all = append(all, findingGroup{Severity: f.Severity})
		}
		if a := &all[len(all)-1]; len(about[f.Text]) == 1 {
			a.Texts = append(a.Texts, f.Text)
		}
	}
	for _, a := range all {
		for i, text := range a.Texts {
			nodes := about[text]
			who := strings.Join(nodes, ", ")
			switch {
			case len(nodes) == len(d.Nodes) && len(nodes) > 1:
				who = "each node"
			case len(nodes) > 1:
				who = "each of " + who
			}
			a.Texts[i] = strings.TrimSpace(who + " " + text)
		}
	}
	return all
}

// countUnused returns the number of nodes that only await their first client, of which the audit
// has made a mere note.
func (d diagnosis) countUnused() (unused int) {
	for _, n := range d.Nodes {
		isNote := func(f redlock.Finding) bool {
			return f.Node == n.Node && f.Severity == redlock.Note && strings.HasPrefix(f.Text, n.WhyNot)
		}
		if n.NeedsMarker && slices.ContainsFunc(d.Findings, isNote) {
			unused++
		}
	}
	return unused
}

// verdict returns a one-line summary of the diagnosis.
func (d diagnosis) verdict() string {
	counts := fmt.Sprintf("%d of %d nodes may vote, %d are needed", d.Voters, len(d.Nodes), d.Quorum)
	hasQuorum := d.QuorumMayVote
	if later := d.Voters + d.countUnused(); !hasQuorum && later >= d.Quorum {
		counts = fmt.Sprintf("%d of %d nodes may vote after the first client's wait, %d are needed", later, len(d.Nodes), d.Quorum)
		hasQuorum = true
	}
	switch {
	case !hasQuorum:
		if s := secondsUntilQuorum(d.Report); s > 0 {
			counts += fmt.Sprintf("; after quarantine, in %v, there are enough", wholeSeconds(s))
		}
		return "NO QUORUM, " + counts
	case d.worst() == redlock.Problem:
		return "PROBLEMS, " + counts
	case d.worst() == redlock.Warning:
		return "works, with warnings, " + counts
	}
	return "fine, " + counts
}

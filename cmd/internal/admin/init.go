package admin

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/configflag"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// initSettings holds the flags of the init command.
type initSettings struct {
	clientSettings
	nodes  cli.NodeSet // from -nodes or the environment
	unused bool        // -unused: the user asserts that no lock is held, so skip quarantines
	json   string      // from -json: a file name, "-" for stdout, "" for none

	scanTimeout time.Duration // limits the search for locks and markers that -unused makes
}

// An initResult is the result of the init command. Its JSON field names are stable;
// new fields may be added.
type initResult struct {
	Checked       time.Time      `json:"checked"`               // when the command finished
	Settings      reportSettings `json:"settings"`              // the flags that init used
	Nodes         []initNode     `json:"nodes"`                 // the state of each node afterwards
	Voters        int            `json:"voters"`                // number of nodes that vote now
	Quorum        int            `json:"quorum"`                // number of votes that a lock needs
	QuorumMayVote bool           `json:"quorum_may_vote"`       // Voters reaches Quorum
	QuorumInS     float64        `json:"quorum_in_s,omitempty"` // seconds until a quorum votes; 0 if now or unknown
	Warnings      []string       `json:"warnings,omitempty"`    // risks of skipping quarantines with -unused
}

// An initNode is the state of a node after the init command.
type initNode struct {
	Node string `json:"node"` // the node's name
	// Marker says what init did with the node's marker key: "written", "kept" if it was valid already,
	// "outdated" if init left one from before a restart or failover, which the first client replaces, or
	// "none" if -allow-unidentified lets the node vote without one.
	Marker          string                  `json:"marker"`
	Votes           bool                    `json:"votes"`                      // it counts toward the quorum now
	QuarantinedS    float64                 `json:"quarantined_s,omitempty"`    // seconds until it votes, if known
	QuarantineCause redlock.QuarantineCause `json:"quarantine_cause,omitempty"` // kind of event, such as "restart"
	WhyNot          string                  `json:"why_not,omitempty"`          // why the node does not vote
}

const (
	markerWritten  = "written"
	markerKept     = "kept"
	markerOutdated = "outdated" // predates a restart or failover
	markerNone     = "none"
)

// parseInit parses the arguments of the init command.
func parseInit(args []string) (s initSettings, err error) {
	fs := flag.NewFlagSet("init", flag.ContinueOnError)
	nodes := cli.AddressFlag(fs, "nodes")
	tlsFlags := cli.DefineTLSFlags(fs)
	configflag.DefineVoting(fs, &s.Config, minTTL)
	fs.BoolVar(&s.unused, "unused", false, "")
	cli.FileFlag(fs, &s.json, "json")
	parsed, err := cli.ParseFlags(fs, args)
	s.warnings = parsed.Warnings
	if err != nil {
		return s, err
	}
	if s.unused && parsed.AfterEmpty["unused"] { // an unset variable may have been meant to name other nodes or keys
		return s, errors.New("flag -unused follows an empty argument: check for an empty variable, and remove that argument")
	}
	s.prefixFromEnv = cli.ParsedPrefix(fs).FromEnv
	if err := configflag.Check(s.Config); err != nil {
		return s, err
	}
	s.scanTimeout = lockScanTimeout
	if s.nodes, err = cli.ParseRemoteNodes(*nodes); err != nil {
		return s, err
	}
	if err := tlsFlags.Load(&s.nodes); err != nil {
		return s, err
	}
	return s, s.nodes.CheckPrefix(s.prefix())
}

// Init implements the init command, which writes the marker keys and reports when each node
// votes. With -best-effort, it does not contact the nodes.
func Init(args []string, c cli.Console) (int, error) {
	s, err := parseInit(args)
	s.warnings.Print(c)
	if err != nil {
		return 0, err
	}
	s.prefix().Warn(c)
	if s.BestEffort {
		return s.runBestEffort(c), nil
	}
	return s.run(c), nil
}

// A bestEffortInit is the result of init -best-effort. It omits the fields of initResult
// that only the nodes could supply.
type bestEffortInit struct {
	Checked  time.Time      `json:"checked"`  // when the command ran
	Settings reportSettings `json:"settings"` // the flags that init used
	Nodes    []initNode     `json:"nodes"`    // always empty
}

// runBestEffort reports that there is nothing to write, and returns the exit status.
func (s initSettings) runBestEffort(c cli.Console) int {
	return cli.Run(s.json, c, func(_ context.Context, text io.Writer) (bestEffortInit, error) {
		fmt.Fprintln(text, "nothing was written: clients with -best-effort have no marker and no quarantine")
		fmt.Fprintf(text, "The nodes were not contacted; \"%s doctor -best-effort\" checks them.\n", c.Program)
		return bestEffortInit{time.Now(), s.forReport(s.nodes.Kind), []initNode{}}, nil
	}, func(_ bestEffortInit, err error, interrupted bool) int {
		return initResult{}.status(err, interrupted)
	})
}

// run runs the init command and returns its exit status.
func (s initSettings) run(c cli.Console) int {
	return cli.Run(s.json, c, func(ctx context.Context, text io.Writer) (initResult, error) {
		r, err := s.initialize(ctx)
		if err == nil {
			fmt.Fprint(text, r.text())
		}
		for _, warning := range r.Warnings {
			fmt.Fprintln(c.Stderr, cli.Wrap(cli.Printable(c.Program+": warning: "+warning)))
		}
		return r, err
	}, initResult.status)
}

// initialize writes the markers. It audits the nodes before and after, to report what has changed.
func (s initSettings) initialize(ctx context.Context) (r initResult, err error) {
	nodes, err := ParseNodes(s.nodes.URLs, s.nodes.Certificates)
	if err != nil {
		return r, err
	}
	before, err := auditNodes(ctx, nodes, s.config())
	if err != nil {
		return r, err
	}
	writeMarkers := redlock.Init
	var warnings []string
	if s.unused {
		writeMarkers = redlock.InitUnused
		if warnings, err = s.checkUnused(ctx, nodes, before); err != nil {
			return r, err
		}
	}
	if err := writeMarkers(ctx, nodes, s.config()); err != nil {
		if ctx.Err() == nil {
			err = s.explainExclusions(before, fmt.Errorf("%w; it is safe to run init again", shortError{err}))
		}
		return r, err
	}
	after, err := auditNodes(ctx, nodes, s.config())
	if err != nil {
		return initResult{Warnings: warnings}, err
	}
	r = initResult{
		Checked: time.Now(), Settings: s.forReport(s.nodes.Kind),
		Voters: after.Voters, Quorum: after.Quorum, QuorumMayVote: after.QuorumMayVote, QuorumInS: secondsUntilQuorum(*after),
		Warnings: warnings,
	}
	for i, n := range after.Nodes {
		r.Nodes = append(r.Nodes, s.newInitNode(before.Nodes[i], n))
	}
	return r, nil
}

// explainExclusions returns the error to print if init fails with err. If r, an earlier audit, shows
// nodes that cannot vote and are not quarantined, it gives their more specific reasons instead.
func (s initSettings) explainExclusions(r *redlock.Report, err error) error {
	// Rewrite the library's advice for users of the command.
	flagNames := strings.NewReplacer(
		", or a cluster client with Open or FromShards", "", "Config.KeyPrefix", s.prefix().Setting(),
		"(-best-effort) instead", "(-best-effort) instead: the clients then have no marker",
	)
	var reasons []string
	for _, n := range r.Nodes {
		// A node's first finding is the reason why it cannot vote.
		i := slices.IndexFunc(r.Findings, func(f redlock.Finding) bool { return f.Node == n.Node })
		if !n.Votes && n.QuarantinedS == 0 && i >= 0 {
			reasons = append(reasons, n.Node+" "+flagNames.Replace(r.Findings[i].Text))
		}
	}
	if reasons == nil {
		return err
	}
	return fmt.Errorf("init needs every node to be reachable and eligible to vote:\n  %s", strings.Join(reasons, "\n  "))
}

// newInitNode returns a node's state, given its audits before and after init wrote the markers.
func (s initSettings) newInitNode(before, after redlock.NodeReport) initNode {
	n := initNode{
		Node: after.Node, Marker: markerKept, Votes: after.Votes,
		QuarantinedS: after.QuarantinedS, QuarantineCause: after.QuarantineCause, WhyNot: after.WhyNot,
	}
	switch {
	case after.Facts != nil && !s.keepsMarker(after.Facts):
		n.Marker = markerNone
	case after.NeedsMarker:
		n.Marker, n.QuarantinedS, n.QuarantineCause = markerOutdated, 0, ""
		n.WhyNot = fmt.Sprintf("has a marker from before a restart or failover, which the first client replaces: "+
			"its quarantine ends by itself %v after that client connects", wholeSeconds(after.QuarantinedS))
	case before.NeedsMarker:
		n.Marker = markerWritten
	}
	return n
}

// isStuck reports whether waiting is not enough for the node to vote.
func (n initNode) isStuck() bool { return !n.Votes && n.QuarantinedS == 0 }

// status returns init's exit status. Without an error, it is ExitWarnings if waiting will not let a node vote.
func (r initResult) status(err error, interrupted bool) int {
	if err != nil {
		return errorExitStatus(err, interrupted)
	}
	if slices.ContainsFunc(r.Nodes, initNode.isStuck) {
		return cli.ExitWarnings
	}
	return cli.ExitOK
}

// text formats r for a terminal.
func (r initResult) text() string {
	var b, reasons strings.Builder
	fmt.Fprintf(&b, "marker key %s, %s\n\n", quoteKey(stored.Excerpt(r.Settings.Prefix+stored.Marker)), r.Settings.text())
	w := new(table)
	fmt.Fprintln(w, "  node\tmarker\tvotes")
	for _, n := range r.Nodes {
		votes := "now"
		if n.isStuck() {
			votes = "no"
			fmt.Fprintf(&reasons, "\n%s %s\n", n.Node, cli.Indent(n.WhyNot))
		} else if !n.Votes {
			votes = fmt.Sprintf("in %v", wholeSeconds(n.QuarantinedS))
		}
		fmt.Fprintf(w, "  %s\t%s\t%s\n", cli.Printable(n.Node), n.Marker, votes)
	}
	w.print(&b)
	fmt.Fprintf(&b, "%s\n%d of %d nodes vote now, quorum is %d: ", &reasons, r.Voters, len(r.Nodes), r.Quorum)
	switch {
	case r.QuorumMayVote:
		b.WriteString("locks can be acquired\n")
	case r.QuorumInS > 0:
		fmt.Fprintf(&b, "locks can be acquired in %v\n", wholeSeconds(r.QuorumInS))
		b.WriteString("Even a new node may have lost locks that are still held, so it waits until those have expired.\n")
		if slices.ContainsFunc(r.Nodes, func(n initNode) bool { return n.QuarantineCause == node.CauseClockJump }) {
			b.WriteString("A node's clock is ahead of this machine's, so every new client here waits: synchronize the clocks.\n")
		} else {
			b.WriteString("The quarantine ends by itself.\n")
		}
	default:
		b.WriteString("locks cannot be acquired yet\n")
	}
	return b.String()
}

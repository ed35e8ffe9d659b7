package admin

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/configflag"
	"github.com/quorumlock/quorumlock/redlock"
)

// Doctor implements the doctor command, which audits a set of nodes.
type Doctor struct {
	// Version returns the program's version, and a value to report as "software" in
	// JSON. It must not be nil.
	Version func() (version string, software any)

	// StartNodes starts the nodes for -nodes embedded:N or spawn:N. It returns their
	// URLs and a function that stops them. If nil, -nodes accepts only addresses.
	StartNodes func(ctx context.Context, set cli.NodeSet) (urls []string, stop func() error, err error)
}

// doctorSettings holds the flags of the doctor command.
type doctorSettings struct {
	clientSettings
	nodes cli.NodeSet // from -nodes or the environment
	json  string      // from -json: a file name, "-" for stdout, "" for none
}

// A diagnosis is the result of the doctor command. Its JSON field names are
// stable; new fields may be added.
type diagnosis struct {
	Checked  time.Time      `json:"checked"`  // when the audit ended
	Software any            `json:"software"` // the program's version details, from Doctor.Version
	Settings reportSettings `json:"settings"` // the flags that the audit used
	redlock.Report

	// auditClean reports that the library's audit found nothing worse than a note. A warning from
	// addOneShardWarnings then leaves the exit status at 0, because the help text promises that.
	auditClean bool
}

// parseFlags parses the arguments of the command.
func (doc Doctor) parseFlags(args []string) (s doctorSettings, err error) {
	fs := flag.NewFlagSet("doctor", flag.ContinueOnError)
	nodes := cli.AddressFlag(fs, "nodes")
	tlsFlags := cli.DefineTLSFlags(fs)
	configflag.Define(fs, &s.Config, minTTL)
	cli.DurationFlag(fs, &s.NodeTimeout, "node-timeout", time.Millisecond, 6*time.Hour)
	cli.FileFlag(fs, &s.json, "json")
	parsed, err := cli.ParseFlags(fs, args)
	s.warnings = parsed.Warnings
	if err != nil {
		return s, err
	}
	s.prefixFromEnv = cli.ParsedPrefix(fs).FromEnv
	if err := configflag.Check(s.Config); err != nil {
		return s, err
	}
	ttl, ttlFlag := s.leaseTTL(), "ttl"
	if s.TTL == 0 && ttl == s.MaxTTL {
		ttlFlag = "max-ttl"
	}
	if err := cli.CheckFraction("node-timeout", s.NodeTimeout, "a quarter", ttlFlag, ttl, ttl/4); err != nil {
		return s, err
	}
	if doc.StartNodes == nil || len(*nodes) == 0 {
		s.nodes, err = cli.ParseRemoteNodes(*nodes)
	} else if s.nodes, err = cli.ParseNodes(*nodes...); err != nil {
		err = fmt.Errorf("flag -nodes: %w", err)
	}
	if err != nil {
		return s, err
	}
	if err := tlsFlags.Load(&s.nodes); err != nil {
		return s, err
	}
	return s, s.nodes.CheckPrefix(s.prefix())
}

// Run audits the nodes named in args, prints a report and returns the exit
// status. It returns an error only for invalid arguments or a help request.
func (doc Doctor) Run(args []string, c cli.Console) (int, error) {
	s, err := doc.parseFlags(args)
	s.warnings.Print(c)
	if err != nil {
		return 0, err
	}
	s.prefix().Warn(c)
	return cli.Run(s.json, c, func(ctx context.Context, text io.Writer) (diagnosis, error) {
		d, err := doc.examine(ctx, s)
		if err == nil {
			version, software := doc.Version()
			d.Software = software
			fmt.Fprint(text, d.text(c.Program+" "+version))
		}
		return d, err
	}, doctorExitStatus), nil
}

// doctorExitStatus returns the exit status that reports err, or else the severity of the worst finding.
func doctorExitStatus(d diagnosis, err error, interrupted bool) int {
	switch {
	case err != nil:
		return errorExitStatus(err, interrupted)
	case d.worst() == redlock.Problem:
		return cli.ExitProblems
	case d.worst() == redlock.Warning && !d.auditClean:
		return cli.ExitWarnings
	}
	return cli.ExitOK
}

// errorExitStatus returns the exit status of doctor or init if it fails with err.
func errorExitStatus(err error, interrupted bool) int {
	switch {
	case errors.Is(err, redlock.ErrInvalid):
		return cli.ExitUsage // the library rejected a flag value
	case interrupted:
		return cli.ExitInterrupted
	}
	return cli.ExitProblems
}

// worst returns the highest severity among the findings, or "" if there are
// none. Findings are sorted worst first.
func (d diagnosis) worst() redlock.Severity {
	if len(d.Findings) == 0 {
		return ""
	}
	return d.Findings[0].Severity
}

// examine audits the nodes. For -nodes embedded:N or spawn:N, it starts them first and stops them
// afterwards. If it returns an error, there is no diagnosis to report.
func (doc Doctor) examine(ctx context.Context, s doctorSettings) (d diagnosis, err error) {
	urls := s.nodes.URLs
	if s.nodes.Kind != cli.KindRemote {
		var stop func() error
		if urls, stop, err = doc.StartNodes(ctx, s.nodes); err != nil {
			return d, err
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	r, err := s.auditAsNewClient(ctx, urls)
	if err != nil {
		return d, err
	}
	d = diagnosis{Checked: time.Now(), Settings: s.forReport(), Report: *r}
	d.auditClean = d.worst() == "" || d.worst() == redlock.Note
	s.addOneShardWarnings(&d.Report)
	return d, nil
}

// auditAsNewClient audits the nodes without a Locker, because a Locker could write marker keys. It
// calls redlock.InitUnused first only if the command has just started the nodes.
func (s doctorSettings) auditAsNewClient(ctx context.Context, urls []string) (*redlock.Report, error) {
	nodes, err := ParseNodes(urls, s.nodes.Certificates)
	if err == nil && s.nodes.Kind != cli.KindRemote {
		err = redlock.InitUnused(ctx, nodes, s.config())
	}
	if err != nil {
		return nil, err
	}
	return auditNodes(ctx, nodes, s.config())
}

// forReport returns the settings as the JSON report shows them, including the TTL.
func (s doctorSettings) forReport() reportSettings {
	r := s.clientSettings.forReport(s.nodes.Kind)
	r.TTLMS = cli.Millis(s.leaseTTL())
	return r
}

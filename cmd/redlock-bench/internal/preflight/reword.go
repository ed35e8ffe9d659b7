package preflight

import (
	"errors"
	"regexp"
	"strings"
)

// flagEdits holds pairs of texts that replace the library's settings with the commands' flags.
var flagEdits = []string{
	"set Config.BestEffort (-best-effort)", "pass -best-effort",
	"set Config.AllowUnidentified (-allow-unidentified in the commands)", "pass -allow-unidentified",
	", or a cluster client with Open or FromShards", "",
	"FromShards needs", "shards=3 needs",
	"stop all clients and use FromClient (the URL without shards=3) with a hash tag", "omit shards=3 from the benchmark's URL",
	"raise NodeTimeout, up to a quarter of the TTL, or move the node closer", "run closer to the node or, except in compare, raise -ttl, which raises that timeout up to 1s",
	"Config.Strict", "-strict",
	"Config.AllowUnidentified", "-allow-unidentified",
	"Config.DurableNodes", "-durable",
	"unset Config.Fenced", "omit -fenced",
	"unset DurableNodes", "omit -durable",
	"unset Strict", "omit -strict",
}

// compareEdits follow flagEdits in the compare command, which has no flags for a mode.
var compareEdits = []string{
	"pass -best-effort", "use run -best-effort",
	"set -strict on all clients", "use run -strict",
	"-strict", "run -strict",
}

// overlapAdvice matches advice that depends on Config.MaxTTL. With -strict, the benchmark
// sets that to the TTL, which tolerates no overlap of two masters whatever their settings.
var overlapAdvice = regexp.MustCompile(`(raise Config\.MaxTTL to|make sure that the setting is at most) .*`)

const overlapFix = "this run uses a short quarantine, so avoid a failover during it; " +
	"to check your clients' settings, run doctor -strict"

// reword adapts a finding of the audit to the user of a benchmark.
func (p Plan) reword(finding string) error {
	text := strings.NewReplacer(flagEdits...).Replace(finding)
	if p.Comparison {
		text = strings.NewReplacer(compareEdits...).Replace(text)
	}
	return errors.New(overlapAdvice.ReplaceAllLiteralString(text, overlapFix))
}

package preflight

import (
	"errors"
	"regexp"
	"strings"
)

// flagEdits holds pairs of old and new text for reword. They turn the audit's advice about Config
// fields into advice about flags.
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

// overlapAdvice matches the audit's advice on how long two masters may overlap in a failover, which
// overlapFix replaces. The advice depends on Config.MaxTTL, for which the benchmark has no flag.
var overlapAdvice = regexp.MustCompile(`(raise Config\.MaxTTL to|make sure that the setting is at most) .*`)

const overlapFix = "avoid a failover during this run; to check your clients' settings, run doctor"

// reword returns a finding of the audit as an error whose advice names this program's flags.
func reword(finding string) error {
	text := strings.NewReplacer(flagEdits...).Replace(finding)
	return errors.New(overlapAdvice.ReplaceAllLiteralString(text, overlapFix))
}

package admin

import (
	"cmp"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// minTTL is the least value of -ttl and -max-ttl.
const minTTL = 20 * time.Millisecond

// clientSettings holds the flags that describe the clients' configuration. If TTL is
// zero, leaseTTL supplies the default.
type clientSettings struct {
	redlock.Config
	prefixFromEnv bool         // KeyPrefix came from cli.PrefixEnv
	warnings      cli.Warnings // about suspicious command-line arguments, to be printed
}

// prefix returns KeyPrefix and its origin.
func (s clientSettings) prefix() cli.Prefix {
	return cli.Prefix{Text: s.KeyPrefix, FromEnv: s.prefixFromEnv}
}

// leaseTTL returns the value for Config.TTL: -ttl, or the library's default. It raises that default
// if -node-timeout shows that the clients' TTL must be longer.
func (s clientSettings) leaseTTL() time.Duration {
	return cmp.Or(s.TTL, min(max(cli.DefaultTTL, 4*s.NodeTimeout), s.MaxTTL))
}

// config returns the Locker configuration that the flags describe.
func (s clientSettings) config() redlock.Config {
	cfg := s.Config
	cfg.TTL = s.leaseTTL()
	return cfg
}

// keepsMarker reports whether the clients keep a marker key on the node that f describes.
func (s clientSettings) keepsMarker(f *node.Facts) bool {
	exempt := s.AllowUnidentified && !s.Strict && f.RunID == "" && f.Discovery == ""
	return !s.BestEffort && !exempt
}

// reportSettings records in a JSON report which flags were used.
type reportSettings struct {
	Nodes         string  `json:"nodes"`                     // their kind: embedded, spawn or remote
	MaxTTLMS      float64 `json:"max_ttl_ms"`                // -max-ttl: the longest TTL that any client uses
	TTLMS         float64 `json:"ttl_ms,omitempty"`          // TTL of the clients' leases, from -ttl; doctor only
	NodeTimeoutMS float64 `json:"node_timeout_ms,omitempty"` // limits the wait for replies; 0 for the default
	Prefix        string  `json:"prefix,omitempty"`          // the clients' key prefix
	Fenced        bool    `json:"fenced"`                    // leases carry fencing tokens
	Durable       bool    `json:"durable"`                   // nodes fsync every write, so restarts need no quarantine
	Strict        bool    `json:"strict"`                    // old or unidentified servers get no exception
	Fair          bool    `json:"fair,omitempty"`            // waiters queue on the nodes; doctor only

	AllowUnidentified bool `json:"allow_unidentified,omitempty"` // nodes may vote that hide identity or eviction policy
	BestEffort        bool `json:"best_effort,omitempty"`        // a second holder is accepted if a node loses a lock

	prefixFromEnv bool // Prefix came from cli.PrefixEnv
}

// forReport returns the settings as a JSON report shows them. kind is a [cli.NodeSet.Kind].
func (s clientSettings) forReport(kind string) reportSettings {
	return reportSettings{
		Nodes: kind, MaxTTLMS: cli.Millis(s.MaxTTL), NodeTimeoutMS: cli.Millis(s.NodeTimeout),
		Prefix: s.KeyPrefix, Fenced: s.Fenced, Durable: s.DurableNodes, Strict: s.Strict, Fair: s.Fair, AllowUnidentified: s.AllowUnidentified,
		BestEffort: s.BestEffort, prefixFromEnv: s.prefixFromEnv,
	}
}

// text describes the settings for the heading of a report.
func (s reportSettings) text() string {
	text := "MaxTTL " + cli.FormatMillis(s.MaxTTLMS)
	if s.TTLMS != 0 && s.TTLMS != s.MaxTTLMS {
		text += ", TTL " + cli.FormatMillis(s.TTLMS)
	}
	if s.Strict {
		text += ", strict"
	}
	if s.BestEffort {
		text += ", best effort"
	}
	if s.Fair {
		text += ", fair"
	}
	if s.Fenced {
		text += ", fencing tokens enabled"
	}
	if s.Durable {
		text += ", nodes declared durable"
	}
	if s.AllowUnidentified {
		text += ", unidentified nodes allowed"
	}
	if s.prefixFromEnv { // the command line does not show it
		text += ", " + cli.Prefix{Text: s.Prefix, FromEnv: true}.String()
	}
	return text
}

package admin

import (
	"cmp"
	"flag"
	"time"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// clientSettings holds the flags that describe the clients' redlock.Config.
type clientSettings struct {
	maxTTL      time.Duration
	ttl         time.Duration // if zero, see leaseTTL
	nodeTimeout time.Duration // if zero, the library's default
	prefix      string
	fenced      bool
	durable     bool
	strict      bool
	fair        bool

	allowUnidentified bool
}

// define registers the flags that doctor and init share.
func (s *clientSettings) define(fs *flag.FlagSet) {
	s.maxTTL = cli.DefaultMaxTTL
	cli.DurationFlag(fs, &s.maxTTL, "max-ttl", 20*time.Millisecond, 24*time.Hour)
	fs.StringVar(&s.prefix, "prefix", "", "")
	fs.BoolVar(&s.fenced, "fenced", false, "")
	fs.BoolVar(&s.durable, "durable", false, "")
	fs.BoolVar(&s.allowUnidentified, "allow-unidentified", false, "")
}

// leaseTTL returns the value for Config.TTL. With -strict, the default is not MaxTTL,
// because a failover is safe only with a margin between the two.
func (s clientSettings) leaseTTL() time.Duration {
	if s.strict {
		return cmp.Or(s.ttl, min(cli.DefaultTTL, s.maxTTL))
	}
	return cmp.Or(s.ttl, s.maxTTL)
}

// config returns the Locker configuration that the flags describe.
func (s clientSettings) config() redlock.Config {
	return redlock.Config{
		TTL: s.leaseTTL(), MaxTTL: s.maxTTL, NodeTimeout: s.nodeTimeout, KeyPrefix: s.prefix,
		Fenced: s.fenced, DurableNodes: s.durable, Strict: s.strict, Fair: s.fair, AllowUnidentified: s.allowUnidentified,
	}
}

// reportSettings records in a JSON report which flags were used.
type reportSettings struct {
	Nodes         string  `json:"nodes"` // embedded, spawn or remote
	MaxTTLMS      float64 `json:"max_ttl_ms"`
	TTLMS         float64 `json:"ttl_ms,omitempty"`          // doctor only
	NodeTimeoutMS float64 `json:"node_timeout_ms,omitempty"` // omitted for the library's default
	Prefix        string  `json:"prefix,omitempty"`
	Fenced        bool    `json:"fenced"`
	Durable       bool    `json:"durable"`
	Strict        bool    `json:"strict"`
	Fair          bool    `json:"fair,omitempty"` // doctor only

	AllowUnidentified bool `json:"allow_unidentified,omitempty"`
}

// reported returns the settings for a report on the given kind of nodes.
func (s clientSettings) reported(kind string) reportSettings {
	return reportSettings{
		Nodes: kind, MaxTTLMS: cli.Millis(s.maxTTL), NodeTimeoutMS: cli.Millis(s.nodeTimeout),
		Prefix: s.prefix, Fenced: s.fenced, Durable: s.durable, Strict: s.strict, Fair: s.fair, AllowUnidentified: s.allowUnidentified,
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
	return text
}

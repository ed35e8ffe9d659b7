package redisaddr

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// An Address identifies a server, a Sentinel group or a Cluster. Exactly one of
// Options, Sentinel and Cluster is non-nil. All fields may contain a password.
type Address struct {
	// URL is the normalized address, which Parse accepts. For a server,
	// redis.ParseURL accepts it too. For a group, its scheme is redis or rediss
	// followed by +sentinel or +cluster, and it has a port.
	URL string

	Options  *redis.Options
	Sentinel *redis.FailoverOptions
	Cluster  *redis.ClusterOptions

	Sharded bool // three shards of Cluster serve as three nodes
}

// IsGroup reports whether a identifies a Sentinel group or a Cluster.
func (a Address) IsGroup() bool { return a.Sentinel != nil || a.Cluster != nil }

// TLSConfig returns the TLS configuration for all servers of a, or nil without TLS.
func (a Address) TLSConfig() *tls.Config {
	switch {
	case a.Sentinel != nil:
		return a.Sentinel.TLSConfig
	case a.Cluster != nil:
		return a.Cluster.TLSConfig
	}
	return a.Options.TLSConfig
}

// ErrScheme reports an address that is neither host:port nor a URL with a
// supported scheme.
var ErrScheme = errors.New("missing or unsupported scheme: use host:port, redis://, rediss://, valkey://, valkeys://, unix://, redis+sentinel:// or redis+cluster://")

var (
	errPort     = errors.New("invalid port: want a number up to 65535")
	errFragment = errors.New("unexpected #: put a space before a comment, or write %23")
	errHosts    = errors.New("multiple hosts: separate full URLs with commas, semicolons or white space")
	errEncoding = errors.New("reserved characters in the user name or password must be percent-encoded")

	schemes  = map[string]string{"redis": "redis", "rediss": "rediss", "valkey": "redis", "valkeys": "rediss", "unix": "unix"}
	hostPort = regexp.MustCompile(`^(?:[\w.-]+|\[[\w:.%-]+\]):\d+$`)
	// knownOption matches common option names, which are safe to print.
	knownOption = regexp.MustCompile(`\b(?:ssl(?:_cert_reqs|_ca_certs|_certfile|_keyfile|_check_hostname)?|tls|skip_verify|` +
		`(?:socket_)?(?:connect_)?timeout|username|password|database|addr|master_name|shards?|family|decode_responses|health_check_interval)\b`)
)

// parseAddress parses a single address.
func parseAddress(text string) (Address, error) {
	text, err := normalize(text)
	if err != nil {
		return Address{}, err
	}
	if kind := groupKind(text); kind != "" {
		return parseGroup(text, kind)
	}
	opts, err := parseURL(text)
	if err != nil && hasUnencodedCredentials(text) {
		err = errEncoding
	}
	return Address{URL: text, Options: opts}, err
}

// normalize returns text as a URL with a lowercase redis, rediss or unix scheme,
// keeping any +sentinel or +cluster suffix.
func normalize(text string) (string, error) {
	name, rest, found := strings.Cut(text, ":")
	base, kind, _ := strings.Cut(strings.ToLower(name), "+")
	switch scheme := schemes[base]; {
	case text == "":
		return "", errors.New("empty address")
	case text[0] == '"' || text[0] == '\'' || text[0] == '`':
		return "", errors.New("unexpected quotation mark: remove the quotes, or write the whole list as a JSON array")
	case name == "compose":
		return "", errors.New(`"compose" is a node set of redlock-bench run and drill, not an address: for a host with that name, add redis://`)
	case name == "embedded" || name == "spawn":
		return "", fmt.Errorf("%q is a redlock-bench node set, not an address: for a host with that name, add redis://", name)
	case hostPort.MatchString(text):
		return (&url.URL{Scheme: "redis", Host: text}).String(), nil
	case found && scheme != "" && !strings.Contains(name, "+"):
		return scheme + ":" + rest, nil
	case found && scheme != "" && scheme != "unix" && (kind == kindSentinel || kind == kindCluster):
		return scheme + "+" + kind + ":" + rest, nil
	case groupScheme.MatchString(text):
		return "", groupError(schemeKind(name), "unsupported scheme")
	case queryKind(text) != "":
		// This is usually the end of a URL that lists several hosts.
		return "", groupError(queryKind(text), "missing scheme or multiple hosts")
	case strings.Contains(text, "#") && !strings.Contains(text, "@"):
		return "", errFragment
	case strings.HasPrefix(text, "//") || strings.HasPrefix(text, "/*"):
		return "", errors.New("unexpected /: a comment starts with #, and a URL with a scheme such as redis://")
	case strings.HasPrefix(text, `["`):
		return "", errors.New("a JSON array must be the whole list")
	}
	return "", ErrScheme
}

// parseURL parses the URL of a single server.
func parseURL(text string) (*redis.Options, error) {
	u, err := checkURL(text)
	if err != nil {
		return nil, err
	}
	// Parse would trim this URL if given it alone, and so select another server.
	if text != strings.TrimSpace(text) {
		return nil, errors.New("invisible character at the end, such as a no-break space")
	}
	// go-redis ignores an option that contains a semicolon, and with it the next node.
	if _, rest, found := strings.Cut(u.RawQuery, ";"); found && containsAddress(rest) {
		return nil, errAmbiguous
	}
	opts, err := redis.ParseURL(text)
	if err != nil {
		return nil, sanitizeError(err)
	}
	return opts, nil
}

// checkURL parses text and rejects URLs for which go-redis can select the wrong
// server: it defaults to localhost, and ignores fragments, malformed options and
// the host of a unix URL.
func checkURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	switch {
	case strings.Contains(text, "#"):
		return nil, errFragment
	case errors.As(err, new(url.EscapeError)):
		return nil, errors.New("invalid percent-encoding")
	case err != nil && strings.Contains(err.Error(), "invalid port"):
		return nil, errPort
	case err != nil:
		return nil, errors.New("malformed host or invalid character")
	case u.Scheme == "unix" && u.Host != "":
		return nil, errors.New("socket path must be absolute, as in unix:///run/redis.sock")
	case u.Scheme != "unix" && u.Hostname() == "":
		return nil, errors.New("missing host")
	case strings.ContainsAny(u.Host, ",;"):
		return nil, errHosts
	}
	if _, err := strconv.ParseUint(u.Port(), 10, 16); err != nil && u.Port() != "" {
		return nil, errPort
	}
	if _, err := url.ParseQuery(u.RawQuery); err != nil && u.User == nil && strings.Contains(u.RawQuery, "@") {
		return nil, errEncoding
	}
	return u, nil
}

// sanitizeError removes the input from a go-redis URL error, which has the
// form "redis: cause: input".
func sanitizeError(err error) error {
	cause, input, _ := strings.Cut(strings.TrimPrefix(err.Error(), "redis: "), ":")
	switch cause {
	case "invalid database number", "invalid URL path":
		return errors.New("want redis://user:password@host:port/db with a non-negative database number")
	case "unexpected option":
		if name := knownOption.FindString(input); name != "" {
			return fmt.Errorf("unsupported URL option %q", name)
		}
		return errors.New("unsupported URL option")
	}
	if strings.HasSuffix(cause, " duration") {
		cause += ": the units are ms, s, m and h"
	}
	return errors.New(cause)
}

// hasUnencodedCredentials reports whether the text before the last @ of a URL
// is invalid as a user name and password.
func hasUnencodedCredentials(text string) bool {
	_, rest, _ := strings.Cut(text, "://")
	credentials := rest[:strings.LastIndex(rest, "@")+1]
	_, err := url.Parse("redis://" + credentials + "host")
	return err != nil || strings.ContainsAny(credentials, "/?#")
}

package redlock

import (
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock/internal/redisnode"
)

// Dial is like [New] but takes the nodes' addresses. Each element of urls is an
// address, or a list of addresses separated by commas or white space:
//
//	host:port
//	redis://user:password@host:port/db   (or valkey://)
//	rediss://user:password@host:port/db  (or valkeys://; uses TLS)
//	unix://user:password@/path?db=0
//	redis+sentinel://host:port/db?master_name=name&addr=host:port&password=password
//	redis+cluster://user:password@host:port?addr=host:port
//
// In a URL, the port defaults to 6379 and the database to 0; the host has no
// default. Reserved characters in a password must be percent-encoded. Query
// options are those of go-redis' ParseURL. In a list, host:port cannot follow a
// URL with credentials, TLS, a database, options or a socket path.
//
// A Sentinel or cluster URL is one node, with the requirements and the guarantee of
// [FromClient]. Its options are those of go-redis' ParseFailoverURL or
// ParseClusterURL: addr adds a sentinel or a member, and can be repeated. In a
// Sentinel URL, the port defaults to 26379, credentials before the host are the
// sentinels', and the options username and password are the master's. For TLS, use
// rediss+sentinel:// or rediss+cluster://.
//
// With TLS, certificates are verified against the system's authorities. To trust a
// private CA, name its PEM file in the environment variable SSL_CERT_FILE, which
// affects the whole process and is ignored on macOS and Windows. The option
// skip_verify=true, in any URL with TLS, accepts every certificate, so anyone who can
// intercept the connection can read the password and grant locks. For other TLS
// settings, such as a client certificate, use [Redis] or [FromClient].
//
// Dial returns [ErrInvalid] for a malformed or empty address. The error gives
// the position and the cause, and never contains a password.
func Dial(urls []string, cfg Config) (*Locker, error) {
	nodes, err := ParseNodes(urls...)
	if err != nil {
		return nil, err
	}
	return New(nodes, cfg)
}

// ParseNodes returns the nodes that [Dial] would use for urls, to pass to [New],
// [Init] or [Audit]. It does not connect.
func ParseNodes(urls ...string) ([]Node, error) {
	addrs, err := redisaddr.Parse(urls...)
	if err != nil {
		return nil, invalidf("%w", err)
	}
	nodes := make([]Node, len(addrs))
	for i, addr := range addrs {
		nodes[i] = redisnode.FromAddress(addr)
	}
	return nodes, nil
}

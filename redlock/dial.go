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
//
// In a URL, the port defaults to 6379 and the database to 0; the host has no
// default. Reserved characters in a password must be percent-encoded. Query
// options are those of go-redis' ParseURL. In a list, host:port cannot follow a
// URL with credentials, TLS, a database, options or a socket path.
//
// Dial returns [ErrInvalid] for a malformed or empty address. The error gives
// the position and the cause, and never contains a password.
func Dial(urls []string, cfg Config) (*Locker, error) {
	addrs, err := redisaddr.Parse(urls...)
	if err != nil {
		return nil, invalidf("%w", err)
	}
	nodes := make([]Node, len(addrs))
	for i, addr := range addrs {
		nodes[i] = redisnode.New(addr.Options)
	}
	return New(nodes, cfg)
}

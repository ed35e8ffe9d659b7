package redlock

import "github.com/quorumlock/quorumlock/redlock/internal/redisnode"

// Dial is New on nodes named by URLs: redis://user:password@host:port/db,
// rediss:// for TLS, unix://user:password@/path?db=0. What else a URL may say is
// in go-redis' ParseURL.
//
// Without a port it is 6379, without a database 0. The host has no default, as
// localhost is another node on every machine: it is written out where it is
// meant. A URL without a host, a Unix one with a host, or one with a # is
// ErrInvalid like one that cannot be read, and the error repeats nothing of it.
// What is special in a password must be percent-encoded.
func Dial(urls []string, cfg Config) (*Locker, error) {
	nodes := make([]Node, len(urls))
	for i, u := range urls {
		var err error
		if nodes[i], err = redisnode.At(u); err != nil {
			return nil, invalid("URL %d of %d: %w", i+1, len(urls), err)
		}
	}
	return New(nodes, cfg)
}

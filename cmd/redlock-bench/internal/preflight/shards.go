package preflight

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/redis/go-redis/v9"
)

// isOneOfSeveralShards reports whether n's URL names a single server that has only some of
// a Cluster's slots. Whether it has the slot of a run's random prefix is a matter of chance.
func (n node) isOneOfSeveralShards() bool {
	f := n.audit.Facts
	if f == nil || f.Discovery != "" {
		return false
	}
	return f.ClusterShards > 1 || strings.HasPrefix(f.RefusedWrites, "MOVED ")
}

// suggestClusterURL returns an error that gives the flags for measuring member's Cluster.
func (p Plan) suggestClusterURL(member node) error {
	const cause = "is a member of a Cluster, and serves only some of its keys"
	nodes := "-nodes env, with REDLOCK_NODES='" + clusterURL(member.URL) + "'" // flags are no place for a password
	if p.Comparison {
		return fmt.Errorf("%s; compare does not support a Cluster, so use:\n  run %s", cause, nodes)
	}
	return fmt.Errorf("%s; use:\n  %s", cause, nodes)
}

// clusterURL returns the URL of the Cluster that the server at serverURL belongs to. It has
// a placeholder instead of the password.
func clusterURL(serverURL string) string {
	u := url.URL{Scheme: "redis+cluster", Host: "HOST:PORT", RawQuery: "shards=3"}
	opts, err := redis.ParseURL(serverURL)
	if err != nil {
		return u.String()
	}
	if opts.Network != "unix" {
		u.Host = opts.Addr
	}
	if opts.Password != "" {
		u.User = url.UserPassword(opts.Username, "PASSWORD")
	}
	if opts.TLSConfig != nil {
		u.Scheme = "rediss+cluster"
		if opts.TLSConfig.InsecureSkipVerify {
			u.RawQuery += "&skip_verify=true"
		}
	}
	return u.String()
}

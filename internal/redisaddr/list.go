// Package redisaddr parses Redis addresses and address lists, and asks the servers of a
// group for the address of its master.
//
// Parse errors never quote the input: if a password is not percent-encoded,
// parts of it can end up in any component of the URL.
package redisaddr

import (
	"errors"
	"fmt"
	"regexp"
)

// MaxNodes is the largest number of nodes that a Locker accepts.
const MaxNodes = 15

var (
	// plainURL matches a normalized URL that specifies only a host and port.
	plainURL = regexp.MustCompile(`^redis://[^@/?]+(?:/0?)?$`)

	errAmbiguous = errors.New("host:port does not inherit the preceding URL's credentials, TLS or options: write a full URL for each node")
)

// Parse returns the addresses in all lists, in order. An address is host:port
// or a redis, rediss, valkey, valkeys or unix URL. Addresses are separated by
// commas, semicolons or white space. A list may also be a JSON array of strings,
// and may contain comments; see stripComments.
//
// A Sentinel group or a Cluster is one address:
//
//	redis+sentinel://user:password@s1:26379/0?master_name=m&addr=s2:26379&username=u&password=p
//	redis+cluster://user:password@n1:6379?addr=n2:6379&shards=3
//
// The credentials before a Sentinel URL's host are for the sentinels, and those
// in its query are for the master. Its port defaults to 26379. In both forms,
// rediss, valkey or valkeys can replace redis. Without a suffix, the master_name
// option selects Sentinel; otherwise addr or shards selects Cluster.
//
// An empty list or an empty entry is an error, because dropping it would shrink
// the quorum. A list may either start or end with one comma or semicolon. Parse
// takes time linear in its input.
func Parse(lists ...string) ([]Address, error) {
	var groups [][]string
	total := 0
	for i, list := range lists {
		entries, err := readList(list)
		if err != nil {
			if len(lists) > 1 {
				err = fmt.Errorf("list %d of %d: %w", i+1, len(lists), err)
			}
			return nil, err
		}
		groups, total = append(groups, entries), total+len(entries)
	}
	var addrs []Address
	for _, entries := range groups {
		for i, entry := range entries {
			n := len(addrs)
			if entry == "" && i > 0 {
				return nil, fmt.Errorf("empty entry after URL %d", n)
			}
			addr, err := parseAddress(entry)
			if i > 0 && hostPort.MatchString(entry) && !plainURL.MatchString(addrs[n-1].URL) {
				err = errAmbiguous
			}
			if err != nil {
				return nil, fmt.Errorf("URL %d of %d is invalid: %w", n+1, total, explainMistake(entry, err))
			}
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// URLs is like Parse but returns only the normalized URLs. It rejects more nodes than
// one Locker accepts.
func URLs(lists ...string) (urls []string, err error) {
	addrs, err := Parse(lists...)
	nodes := len(addrs)
	for _, addr := range addrs {
		urls = append(urls, addr.URL)
		if addr.Sharded {
			nodes += 2
		}
	}
	switch {
	case len(addrs) > MaxNodes:
		return nil, fmt.Errorf("too many nodes (%d): need 1 to %d, typically 3 or 5", len(addrs), MaxNodes)
	case nodes > MaxNodes:
		return nil, fmt.Errorf("too many nodes (%d), counting three for shards=3: need 1 to %d", nodes, MaxNodes)
	}
	return urls, err
}

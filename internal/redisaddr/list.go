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
	"strings"
)

var (
	separator = regexp.MustCompile(`[\s,]+`)
	nextURL   = regexp.MustCompile(`(?i)[\s,](?:(?:redis|valkey)s?://|unix:/|` + groupSchemePattern + `)`)
	// plainURL matches a normalized URL that specifies only a host and port.
	plainURL = regexp.MustCompile(`^redis://[^@/?]+(?:/0?)?$`)

	errAmbiguous = errors.New("host:port does not inherit the preceding URL's credentials, TLS or options: write a full URL for each node")
)

// Parse returns the addresses in all lists, in order. An address is host:port
// or a redis, rediss, valkey, valkeys or unix URL. Addresses are separated by
// commas or white space.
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
// An empty list or an empty entry between commas is an error, because dropping
// it would shrink the quorum. A list may either start or end with one comma.
func Parse(lists ...string) ([]Address, error) {
	var groups [][]string
	total := 0
	for _, list := range lists {
		entries := split(list)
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
				return nil, fmt.Errorf("URL %d of %d is invalid: %w", n+1, total, err)
			}
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// URLs is like Parse but returns only the normalized URLs.
func URLs(lists ...string) (urls []string, err error) {
	addrs, err := Parse(lists...)
	for _, addr := range addrs {
		urls = append(urls, addr.URL)
	}
	return urls, err
}

// split returns the entries of a list, including empty ones.
func split(list string) (entries []string) {
	list = strings.TrimSpace(strings.TrimPrefix(list, "\ufeff"))
	list, trailing := strings.CutSuffix(list, ",")
	if !trailing {
		list = strings.TrimPrefix(list, ",")
	}
	list = strings.TrimSpace(list)
	for {
		entry, sep, rest := cutEntry(list)
		entries = append(entries, entry)
		if sep == "" {
			return entries
		}
		for range strings.Count(sep, ",") - 1 {
			entries = append(entries, "")
		}
		list = rest
	}
}

// cutEntry slices list around the separator that ends its first entry. Commas
// and spaces in credentials, a socket path, a query or the URL of a group are
// separators only if another URL follows.
func cutEntry(list string) (entry, sep, rest string) {
	limit := len(list)
	if at := nextURL.FindStringIndex(list); at != nil {
		limit = at[0] + 1
	}
	for _, at := range separator.FindAllStringIndex(list[:limit], -1) {
		entry, sep, rest = list[:at[0]], list[at[0]:at[1]], list[at[1]:]
		inCredentials := strings.Contains(list[at[1]:limit], "@")
		inPathOrQuery := strings.HasPrefix(strings.ToLower(entry), "unix:/") || strings.Contains(entry, "?")
		inURL := (inPathOrQuery || groupScheme.MatchString(entry)) && strings.Trim(sep, ", ") == ""
		if at[1] == limit || !inCredentials && !inURL {
			return entry, sep, rest
		}
	}
	return list, "", ""
}

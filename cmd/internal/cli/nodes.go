package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// Values of [NodeSet.Kind].
const (
	KindEmbedded = "embedded" // servers inside this process
	KindSpawn    = "spawn"    // child processes
	KindRemote   = "remote"   // existing servers, given by address
	KindCompose  = "compose"  // Docker Compose containers
)

// MaxNodes is the largest number of nodes that a Locker accepts.
const MaxNodes = redisaddr.MaxNodes

// NodeSet is the parsed value of the -nodes flag.
type NodeSet struct {
	Kind    string   // where the nodes run: "embedded", "spawn", "remote" or "compose"
	Count   int      // number of nodes; a URL with shards=3 has three
	URLs    []string // addresses of the nodes, for KindRemote only; may contain passwords
	Project string   // the Docker Compose project, for KindCompose
	fromEnv bool     // the addresses came from $REDLOCK_NODES, because -nodes was not given

	Certificates redisaddr.Certificates // for the URLs with TLS; set by TLSFlags.Load
}

// NodesEnv is the environment variable that -nodes env stands for. ParseRemoteNodes also reads it
// if there is no -nodes flag. Unlike a flag, it is hidden from other users of the machine.
const NodesEnv = "REDLOCK_NODES"

// envValue is the value of -nodes that stands for NodesEnv.
const envValue = "env"

// source returns "REDLOCK_NODES" or "flag -nodes", whichever supplied s, to start an error message.
func (s NodeSet) source() string {
	if s.fromEnv {
		return NodesEnv
	}
	return "flag -nodes"
}

// ParseNodes parses the values of the repeatable -nodes flag. If the last value is embedded:N or
// spawn:N, it overrides the others. Otherwise such values are ignored and all address lists are
// combined. Errors never contain a password.
func ParseNodes(values ...string) (NodeSet, error) {
	const want = "want embedded:N, spawn:N, or URLs"
	if len(values) == 0 {
		return NodeSet{}, errors.New(want)
	}
	if last := values[len(values)-1]; isLocalSet(last) {
		return parseLocalSet(strings.TrimSpace(last))
	}
	set, err := parseRemoteSet(values)
	if errors.Is(err, redisaddr.ErrScheme) {
		err = fmt.Errorf("%s: %w", want, err)
	}
	return set, err
}

// isLocalSet reports whether text names nodes that this program starts.
func isLocalSet(text string) bool {
	kind, _, _ := strings.Cut(strings.TrimSpace(text), ":")
	return kind == KindEmbedded || kind == KindSpawn
}

// parseLocalSet parses embedded[:N] or spawn[:N].
func parseLocalSet(text string) (NodeSet, error) {
	kind, number, found := strings.Cut(text, ":")
	if !found {
		number = "5"
	}
	if strings.ContainsAny(number, ":@") {
		return NodeSet{}, fmt.Errorf("%s:N cannot be combined with addresses", kind)
	}
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > MaxNodes {
		return NodeSet{}, fmt.Errorf("%q: want %s:N with N from 1 to %d", stored.Excerpt(text), kind, MaxNodes)
	}
	return NodeSet{Kind: kind, Count: n}, nil
}

// parseRemoteSet combines the address lists among values. It replaces "env" with the list in $REDLOCK_NODES.
func parseRemoteSet(values []string) (NodeSet, error) {
	lists := slices.DeleteFunc(slices.Clone(values), isLocalSet)
	if i := slices.IndexFunc(lists, func(list string) bool { return strings.TrimSpace(list) == envValue }); i >= 0 {
		list, err := readNodesEnv()
		if err != nil {
			return NodeSet{}, err
		}
		lists[i] = list
	}
	urls, err := redisaddr.URLs(lists...)
	if err != nil && strings.Contains(err.Error(), "password") && lists[0] != os.Getenv(NodesEnv) {
		err = fmt.Errorf("%w; the process list shows flags, so put URLs with a password in %s, and write -nodes env", err, NodesEnv)
	}
	return NodeSet{Kind: KindRemote, Count: len(ListNodes(urls)), URLs: urls}, err
}

// readNodesEnv returns the value of NodesEnv, which must be a list of addresses.
func readNodesEnv() (string, error) {
	list := os.Getenv(NodesEnv)
	if strings.TrimSpace(list) == "" || isLocalSet(list) {
		return "", errors.New(NodesEnv + " has no addresses: set it to those of all your nodes, and export it")
	}
	if _, err := redisaddr.URLs(list); err != nil {
		return "", fmt.Errorf("%s: %v", NodesEnv, err) // not %w, or ParseNodes would suggest embedded:N and spawn:N
	}
	return list, nil
}

// A Node has one vote. It is the server, Sentinel group or Cluster that a URL names, or one shard.
type Node struct {
	URL   string       // address of the server, Sentinel group or Cluster; may contain a password
	Shard stored.Shard // which of a Cluster's three slots it is; zero unless the URL has shards=3
}

// String returns the node's name for display.
func (n Node) String() string { return RedactURL(n.URL) + n.Shard.Suffix() }

// ListNodes returns the nodes for the URLs of a NodeSet, in the order of a Locker.
func ListNodes(urls []string) (nodes []Node) {
	for _, u := range urls {
		if !mustParse(u).Sharded {
			nodes = append(nodes, Node{URL: u})
			continue
		}
		for _, shard := range stored.Shards {
			nodes = append(nodes, Node{u, shard})
		}
	}
	return nodes
}

// mustParse returns the address of a URL from a NodeSet. It panics if the URL is invalid.
func mustParse(nodeURL string) redisaddr.Address {
	addrs, err := redisaddr.Parse(nodeURL)
	if err != nil || len(addrs) != 1 {
		panic("node URL was not validated")
	}
	return addrs[0]
}

// RedactURL returns nodeURL for display, without its password and parameters. It keeps
// the master name of a Sentinel group, because groups can share their sentinels.
func RedactURL(nodeURL string) string {
	u, err := url.Parse(nodeURL)
	if err != nil {
		return "a node" // unreachable: ParseNodes rejects such URLs
	}
	name := u.Query().Get("master_name")
	u.RawQuery, u.Fragment = "", ""
	if name != "" {
		u.RawQuery = "master_name=" + url.QueryEscape(name)
	}
	return u.Redacted()
}

// ParseRemoteNodes parses the values of -nodes, or NodesEnv if there are none, as addresses of
// existing servers. It rejects duplicates, which would be counted twice toward the quorum.
func ParseRemoteNodes(values []string) (NodeSet, error) {
	fromEnv := len(values) == 0
	if list := os.Getenv(NodesEnv); fromEnv && strings.TrimSpace(list) != "" {
		values = []string{list}
	}
	if len(values) == 0 || isLocalSet(values[len(values)-1]) {
		return NodeSet{}, errors.New("flag -nodes: want the addresses of all your nodes, here or in " + NodesEnv)
	}
	set, err := parseRemoteSet(values)
	set.fromEnv = fromEnv
	if err != nil {
		return set, fmt.Errorf("%s: %w", set.source(), err)
	}
	seen := map[string]int{}
	for i, u := range set.URLs {
		name, node := identify(mustParse(u))
		if j, ok := seen[node]; ok {
			return set, fmt.Errorf("%s: duplicate node %s (entries %d and %d)", set.source(), name, j+1, i+1)
		}
		seen[node] = i
	}
	return set, nil
}

// ResemblesNode reports whether key looks like one more node for the values of -nodes. Keys such as
// stock:42 are valid addresses too, so a host name counts only with a node's host, port or next port.
func ResemblesNode(key string, values []string) bool {
	isURL := strings.Contains(key, ":/")
	urls, err := redisaddr.URLs(key)
	if err != nil {
		return isURL && !errors.Is(err, redisaddr.ErrScheme) // a node's URL with a mistake
	}
	host, port := splitHostPort(urls[0])
	set, _ := ParseRemoteNodes(values) // invalid values have no node to resemble
	hasSimilar := slices.ContainsFunc(set.URLs, func(nodeURL string) bool {
		nodeHost, nodePort := splitHostPort(nodeURL)
		return strings.EqualFold(host, nodeHost) || port == nodePort || port == nodePort+1
	})
	return isURL || net.ParseIP(host) != nil || hasSimilar
}

// splitHostPort returns the host and port of a URL that package redisaddr has validated.
func splitHostPort(nodeURL string) (host string, port int) {
	u, _ := url.Parse(nodeURL)
	port, _ = strconv.Atoi(cmp.Or(u.Port(), "6379"))
	return u.Hostname(), port
}

// RejectGroups returns an error if s has a Sentinel group or a Cluster. why completes
// the sentence "node N is a Cluster, which".
func (s NodeSet) RejectGroups(why string) error {
	for i, u := range s.URLs {
		switch a := mustParse(u); {
		case a.Sentinel != nil:
			return fmt.Errorf("%s: node %d is a Sentinel group, which %s", s.source(), i+1, why)
		case a.Cluster != nil:
			return fmt.Errorf("%s: node %d is a Cluster, which %s", s.source(), i+1, why)
		}
	}
	return nil
}

// HasShards reports whether a URL of s has the option shards=3.
func (s NodeSet) HasShards() bool {
	return slices.ContainsFunc(s.URLs, func(u string) bool { return mustParse(u).Sharded })
}

// identify returns a name for the node at a, and a key that is equal for duplicates.
func identify(a redisaddr.Address) (name, key string) {
	switch {
	case a.Sentinel != nil:
		o := a.Sentinel
		name = o.MasterName + "@" + strings.ToLower(slices.Min(o.SentinelAddrs))
		return name, name + "/" + strconv.Itoa(o.DB)
	case a.Cluster != nil:
		name = "cluster:" + strings.ToLower(slices.Min(a.Cluster.Addrs))
		return name, name
	}
	key = a.Options.Addr + "/" + strconv.Itoa(a.Options.DB)
	if a.Options.Network == "tcp" {
		key = strings.ToLower(key)
	}
	return a.Options.Addr, key
}

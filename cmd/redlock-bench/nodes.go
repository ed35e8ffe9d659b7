package main

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/nodes"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// Kinds of nodes.
const (
	kindEmbedded = "embedded"
	kindSpawn    = "spawn"
	kindRemote   = "remote"
	kindCompose  = "compose" // of a drill
)

// mostNodes is how many nodes a Locker takes.
const mostNodes = 15

// nodeSet says which nodes are meant.
type nodeSet struct {
	Kind    string
	Count   int
	URLs    []string // of remote nodes, with their passwords
	Project string   // of Compose
}

// parseNodes parses the values of -nodes. Address lists accumulate; embedded:N
// and spawn:N apply only as the last value. Errors never contain a password.
func parseNodes(values ...string) (nodeSet, error) {
	const want = "want embedded:N, spawn:N, or URLs"
	if len(values) == 0 {
		return nodeSet{}, errors.New(want)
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
	return kind == kindEmbedded || kind == kindSpawn
}

// parseLocalSet parses embedded[:N] or spawn[:N].
func parseLocalSet(text string) (nodeSet, error) {
	kind, number, found := strings.Cut(text, ":")
	if !found {
		number = "5"
	}
	if strings.ContainsAny(number, ":@") {
		return nodeSet{}, fmt.Errorf("%s:N cannot be combined with addresses", kind)
	}
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > mostNodes {
		return nodeSet{}, fmt.Errorf("%q: want %s:N with N from 1 to %d", text, kind, mostNodes)
	}
	return nodeSet{Kind: kind, Count: n}, nil
}

// parseRemoteSet combines the address lists among values.
func parseRemoteSet(values []string) (nodeSet, error) {
	urls, err := redisaddr.URLs(slices.DeleteFunc(slices.Clone(values), isLocalSet)...)
	if len(urls) > mostNodes {
		err = fmt.Errorf("%d URLs: want 1 to %d", len(urls), mostNodes)
	}
	return nodeSet{Kind: kindRemote, Count: len(urls), URLs: urls}, err
}

// parseHarmed reads the value of -nodes for a drill, which takes only nodes that it may
// harm.
func parseHarmed(text string) (nodeSet, error) {
	kind, project, named := strings.Cut(strings.TrimSpace(text), ":")
	if kind == kindCompose && named == (project != "") && !strings.ContainsAny(project, ":@") {
		return nodeSet{Kind: kindCompose, Count: nodes.ComposeNodes, Project: project}, nil
	}
	if set, err := parseNodes(text); err == nil && set.Kind == kindSpawn {
		return set, nil
	}
	return nodeSet{}, fmt.Errorf("want spawn:N with N from 1 to %d, compose or compose:PROJECT: a drill harms its nodes, so it takes none but these", mostNodes)
}

// mustParseURL returns the options of a URL from a nodeSet.
func mustParseURL(nodeURL string) *redis.Options {
	opts, err := redis.ParseURL(nodeURL)
	if err != nil {
		panic("node URL was not validated")
	}
	return opts
}

// masked is a node's URL for people: without its password, and without its
// parameters.
func masked(nodeURL string) string {
	u, err := url.Parse(nodeURL)
	if err != nil {
		return "a node" // parseNodes has excluded it
	}
	u.RawQuery, u.Fragment = "", ""
	return u.Redacted()
}

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// lockSettings are what locks and free were asked for.
type lockSettings struct {
	nodes  NodeSet
	prefix string
	all    bool   // of locks
	match  string // of locks
	json   string // of locks: a file name, "-" for stdout, "" for none
	key    string // of free
	yes    bool   // of free
}

// parseLocks parses the arguments of the locks command.
func parseLocks(args []string) (s lockSettings, err error) {
	fs := flag.NewFlagSet("locks", flag.ContinueOnError)
	nodes := redisaddr.Flag(fs, "nodes")
	fs.StringVar(&s.prefix, "prefix", "", "")
	fs.StringVar(&s.match, "match", "*", "")
	fs.BoolVar(&s.all, "all", false, "")
	fs.StringVar(&s.json, "json", "", "")
	if _, err = ParseFlags(fs, args); err != nil {
		return s, err
	}
	s.nodes, err = ParseRemoteNodes(*nodes)
	return s, err
}

// parseFree reads the arguments of the free command.
func parseFree(program string, args []string) (s lockSettings, err error) {
	fs := flag.NewFlagSet("free", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	nodes := redisaddr.Flag(fs, "nodes")
	fs.StringVar(&s.prefix, "prefix", "", "")
	fs.BoolVar(&s.yes, "yes", false, "")
	if err = redisaddr.ParseFlags(fs, args); err != nil {
		return s, err
	}
	if fs.NArg() != 1 || fs.Arg(0) == "" {
		return s, fmt.Errorf("want one key after the flags, as \"%s locks\" shows it", program)
	}
	s.key = fs.Arg(0)
	s.nodes, err = ParseRemoteNodes(*nodes)
	return s, err
}

// ParseRemoteNodes is like ParseNodes but accepts only addresses. It rejects
// duplicates, which would be counted twice toward the quorum.
func ParseRemoteNodes(values []string) (NodeSet, error) {
	if len(values) == 0 || isLocalSet(values[len(values)-1]) {
		return NodeSet{}, errors.New("flag -nodes: want the addresses of all your nodes")
	}
	set, err := parseRemoteSet(values)
	if err != nil {
		return set, fmt.Errorf("flag -nodes: %w", err)
	}
	seen := map[string]int{}
	for i, u := range set.URLs {
		opts := MustParseURL(u)
		node := fmt.Sprintf("%s/%d", opts.Addr, opts.DB)
		if opts.Network == "tcp" {
			node = strings.ToLower(node)
		}
		if j, ok := seen[node]; ok {
			return set, fmt.Errorf("flag -nodes: duplicate node %s (entries %d and %d)", opts.Addr, j+1, i+1)
		}
		seen[node] = i
	}
	return set, nil
}

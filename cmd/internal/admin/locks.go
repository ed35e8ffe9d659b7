package admin

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// A lockList lists the locks found on a set of nodes. Its JSON field names are
// stable; new fields may be added.
type lockList struct {
	Asked  time.Time     `json:"asked"`          // when the search began
	Nodes  []queriedNode `json:"nodes"`          // all nodes, each with its error if reading it failed
	Quorum int           `json:"quorum"`         // number of votes that a lock needs
	Locks  []foundLock   `json:"locks"`          // the locks found, sorted by key, then by most votes
	Jobs   []foundJob    `json:"jobs,omitempty"` // the jobs that have records, sorted by key

	OtherKeys int      `json:"other_keys,omitempty"`   // unrecognized keys omitted from Locks, on the node with the most
	Similar   []string `json:"similar_keys,omitempty"` // quoted keys to suggest; set only if nothing matched

	searchFailed bool // nothing matched, and the search for similar keys to suggest read less than a quorum
	hasShardTags bool // some keys have a shard's hash tag, so the URL lacks the clients' shards=3
}

// A queriedNode is the outcome of reading keys from one node.
type queriedNode struct {
	Node  string `json:"node"`            // the node's name, without a password
	Error string `json:"error,omitempty"` // why the node could not be read completely, or ""
}

// A foundLock is one entry of a lockList. It combines the copies of a key that have the same value,
// or all its copies that list readers. A key that has only waiters gets an entry without copies.
type foundLock struct {
	Key    string `json:"key"`            // the lock's key, with its prefix but without a shard's tag
	Holder string `json:"holder"`         // the lock token's digest; empty for readers
	Name   string `json:"name,omitempty"` // the holder's Config.Name
	quorumStatus

	QuotedKey string `json:"quoted_key"`         // Key, quoted for a shell; preserves invalid UTF-8 in JSON
	Foreign   bool   `json:"foreign,omitempty"`  // not written by quorumlock
	Reserved  bool   `json:"reserved,omitempty"` // the lock is free, but kept for its first waiter

	Readers []foundReader `json:"readers,omitempty"` // the shared leases, sorted by name
	Waiters []foundWaiter `json:"waiters,omitempty"` // the lock's queue, in order; only in the first entry for Key

	kind      keyKind               // what the key stores, such as a lease; keyQueue if it has only waiters
	prefixLen int                   // length of the holder's key prefix; known only on shards
	token     string                // the lock token of an exclusive lease, or of another library's lock
	ttlByNode map[int]time.Duration // TTL by node index; a map because SCAN may return a key twice
	readers   readerSet             // each shared lease's TTL on each node; nil unless the key lists readers
}

// A quorumStatus says how many nodes store a lock's value, whether they are a quorum, and for how long.
type quorumStatus struct {
	LeftMS    float64 `json:"left_ms"`             // time until fewer than a quorum of copies remain, or shortest TTL if !Held; -1 for no TTL
	Votes     int     `json:"votes"`               // number of nodes that store this value
	Held      bool    `json:"held"`                // a quorum of nodes stores this value
	Uncertain bool    `json:"uncertain,omitempty"` // not Held, but would be if the unreadable nodes stored this value
}

// Locks implements the locks command, which lists the locks that the nodes hold.
func Locks(args []string, c cli.Console) (int, error) {
	s, err := parseLocks(args)
	s.warnings.Print(c)
	if err != nil {
		return 0, err
	}
	s.prefix.Warn(c)
	return cli.Run(s.json, c, func(ctx context.Context, text io.Writer) (lockList, error) {
		l := s.findMatches(ctx)
		fmt.Fprint(text, l.text())
		if l.OtherKeys > 0 {
			fmt.Fprintf(c.Stderr, "%s not shown (data, or locks in an unknown format); use -all\n", cli.Plural(l.OtherKeys, "other key"))
		}
		if s.prefix.FromEnv && len(l.Locks)+len(l.Jobs) == 0 && !l.lacksQuorum() {
			fmt.Fprintf(c.Stderr, "only the %v is listed; for all keys, use -prefix ''\n", s.prefix)
		}
		return l, context.Cause(ctx)
	}, func(l lockList, err error, interrupted bool) int {
		switch {
		case interrupted:
			return cli.ExitInterrupted
		case err != nil || l.lacksQuorum():
			return cli.ExitProblems
		case l.unreadableNodes() > 0:
			return cli.ExitWarnings
		}
		return cli.ExitOK
	}), nil
}

// findMatches reads the keys that -match selects. If there are none, it suggests similar keys.
func (s lockSettings) findMatches(ctx context.Context) lockList {
	prefix := s.prefix.Text
	read := func(glob string) lockList {
		return findLocks(ctx, s.nodes, matchingLocks(prefix, glob), s.all || !strings.ContainsAny(glob, "*?["))
	}
	l := read(s.match)
	// Keys are printed with their prefix, so the pattern may already have it.
	if glob, ok := strings.CutPrefix(s.match, escapeGlob(prefix)); ok && prefix != "" && l.empty() {
		l = read(glob)
	}
	if l.empty() && s.match != "*" {
		l.findSimilar(ctx, s.nodes, []string{suffixPattern(s.match), "*" + s.match})
	}
	return l
}

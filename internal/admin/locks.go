package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// A lockList lists the locks found on a set of nodes. Its JSON field names are
// stable; new fields may be added.
type lockList struct {
	Asked  time.Time   `json:"asked"`
	Nodes  []askedNode `json:"nodes"`
	Quorum int         `json:"quorum"`
	Locks  []foundLock `json:"locks"`

	OtherKeys int      `json:"other_keys,omitempty"`   // keys omitted from Locks, counted on the node with the most
	Similar   []string `json:"similar_keys,omitempty"` // quoted; set only if nothing matched

	searchFailed bool // Similar is incomplete
}

type askedNode struct {
	Node  string `json:"node"`
	Error string `json:"error,omitempty"`
}

// A foundLock combines all nodes' copies of a key that have the same value.
type foundLock struct {
	Key    string  `json:"key"`
	Holder string  `json:"holder"`         // the token's digest
	Name   string  `json:"name,omitempty"` // the holder's Config.Name
	LeftMS float64 `json:"left_ms"`        // time until fewer than a quorum of copies remain, or shortest TTL if !Held; -1 for no TTL
	Votes  int     `json:"votes"`          // number of nodes that store this value
	Held   bool    `json:"held"`           // Votes reaches the quorum

	QuotedKey string `json:"quoted_key"`          // unlike Key, preserves invalid UTF-8 in JSON
	Foreign   bool   `json:"foreign,omitempty"`   // not a quorumlock lease
	Uncertain bool   `json:"uncertain,omitempty"` // not Held, but would be if the unreadable nodes stored this value

	kind  keyKind
	token string                // empty for keyOther and keyCounter
	left  map[int]time.Duration // TTL by node index; a map because SCAN may return a key twice
}

// Locks implements the locks command, which lists the locks that the nodes hold.
func Locks(args []string, c cli.Console) (int, error) {
	s, err := parseLocks(args)
	if err != nil {
		return 0, err
	}
	return cli.Run(s.json, c, func(ctx context.Context, text io.Writer) (lockList, error) {
		keys := matchingKeys(escapeGlob(s.prefix) + s.match)
		if cli.HasHashTag(s.prefix) {
			keys.route = s.prefix
		}
		l := find(ctx, s.nodes, keys, s.all || !strings.ContainsAny(s.match, "*?["))
		if l.empty() && s.match != "*" {
			l.findSimilar(ctx, s.nodes, append(suffixPatterns(s.match), "*"+s.match))
		}
		fmt.Fprint(text, l.text())
		if l.OtherKeys > 0 {
			fmt.Fprintf(c.Stderr, "%s not shown (data, or locks in an unknown format); use -all\n", cli.Plural(l.OtherKeys, "other key"))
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

// find reads keys from all nodes concurrently and groups them by holder. Unless
// all is set, it lists only the keys that it recognizes as locks.
func find(ctx context.Context, set cli.NodeSet, keys keySource, all bool) lockList {
	l := lockList{Asked: time.Now(), Nodes: make([]askedNode, len(set.URLs)), Quorum: len(set.URLs)/2 + 1, Locks: []foundLock{}}
	type lockID struct {
		key  string
		kind keyKind
		sum  [sha256.Size]byte // of the value, which may be large
	}
	found := map[lockID]*foundLock{}
	others := make([]int, len(set.URLs))
	var mu sync.Mutex // guards found
	errs := cli.FanOut(len(set.URLs), func(i int) error {
		l.Nodes[i].Node = cli.RedactURL(set.URLs[i])
		visit := func(k storedKey) {
			switch kind := k.kind(); {
			case all || kind == keyLease || kind == keyForeign:
				id := lockID{k.key, kind, sha256.Sum256([]byte(k.value))}
				mu.Lock()
				defer mu.Unlock()
				if found[id] == nil {
					found[id] = newFoundLock(k)
				}
				found[id].left[i] = k.ttl
			case kind == keyOther:
				others[i]++
			}
		}
		return onMasters(ctx, set.URLs[i], keys.route, func(c *redis.Client) error { return keys.read(ctx, c, visit) })
	})
	for i, err := range errs {
		if err != nil {
			l.Nodes[i].Error = err.Error()
		}
	}
	l.OtherKeys = slices.Max(others)
	for _, f := range found {
		l.addLock(*f)
	}
	slices.SortFunc(l.Locks, func(a, b foundLock) int {
		return cmp.Or(strings.Compare(a.Key, b.Key), b.Votes-a.Votes, strings.Compare(a.Holder, b.Holder))
	})
	return l
}

func newFoundLock(k storedKey) *foundLock {
	f := &foundLock{Key: k.key, QuotedKey: quoteKey(k.key), Foreign: true, kind: k.kind(), left: map[int]time.Duration{}}
	if f.kind == keyLease || f.kind == keyForeign {
		f.token, f.Holder = k.value, redlock.Token(k.value).Digest()
	}
	if f.kind == keyLease {
		f.Foreign, f.Name = false, leaseToken.FindStringSubmatch(k.value)[1]
	}
	return f
}

// addLock counts the votes of f and appends it to the list.
func (l *lockList) addLock(f foundLock) {
	ttls := slices.Sorted(maps.Values(f.left))
	f.Votes = len(ttls)
	f.Held = f.Votes >= l.Quorum
	f.LeftMS = -1
	if ttl := ttls[max(0, f.Votes-l.Quorum)]; ttl != noTTL { // after ttl, fewer than a quorum of copies remain
		f.LeftMS = cli.Millis(ttl)
	}
	possible := 0
	for i, n := range l.Nodes {
		if _, ok := f.left[i]; ok || n.Error != "" {
			possible++
		}
	}
	f.Uncertain = !f.Held && possible >= l.Quorum
	l.Locks = append(l.Locks, f)
}

// maxSimilar limits the number of suggested keys.
const maxSimilar = 10

// findSimilar records keys that match patterns as suggestions. It prefers
// recognized locks to other keys.
func (l *lockList) findSimilar(ctx context.Context, set cli.NodeSet, patterns []string) {
	keys := matchingKeys(slices.Compact(patterns)...)
	similar := find(ctx, set, keys, false)
	if len(similar.Locks) == 0 && similar.OtherKeys > 0 {
		similar = find(ctx, set, keys, true)
	}
	for _, f := range similar.Locks {
		if len(l.Similar) < maxSimilar && !slices.Contains(l.Similar, f.QuotedKey) {
			l.Similar = append(l.Similar, f.QuotedKey)
		}
	}
	l.searchFailed = similar.lacksQuorum()
}

// suffixPatterns returns SCAN patterns that match the key arg under any prefix.
func suffixPatterns(arg string) (patterns []string) {
	for _, key := range keyCandidates(arg) {
		patterns = append(patterns, "*"+escapeGlob(key))
	}
	return patterns
}

// empty reports whether a majority of nodes was read and no possible lock was found.
func (l lockList) empty() bool {
	return len(l.Locks)+len(l.Similar)+l.OtherKeys == 0 && !l.lacksQuorum() && !l.searchFailed
}

// unreadableNodes returns the number of nodes that could not be read completely.
func (l lockList) unreadableNodes() (n int) {
	for _, node := range l.Nodes {
		if node.Error != "" {
			n++
		}
	}
	return n
}

// lacksQuorum reports whether fewer than a quorum of nodes were read completely, in
// which case a held lock may be missing from the list.
func (l lockList) lacksQuorum() bool { return l.unreadableNodes() > len(l.Nodes)-l.Quorum }

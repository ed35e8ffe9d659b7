package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

// findLocks reads keys from all nodes concurrently, and groups their copies by holder. Unless all is
// set, it lists only the keys that it recognizes as locks or job records.
func findLocks(ctx context.Context, set directNodes, keys keySource, all bool) lockList {
	l := lockList{Asked: time.Now(), Nodes: make([]queriedNode, len(set.all)), Quorum: quorum.Majority(len(set.all)), Locks: []foundLock{}}
	type lockID struct {
		key  string
		kind keyKind
		sum  [sha256.Size]byte // of the value, which may be large
	}
	found := map[lockID]*foundLock{}
	queues := map[string]waiterSet{}         // by lock
	records := map[string]stored.JobCopies{} // by their own key
	others := make([]int, len(set.all))
	var mu sync.Mutex // guards found, queues, records and l.hasShardTags
	errs := cli.FanOut(len(set.all), func(i int) error {
		l.Nodes[i].Node = set.all[i].String()
		visit := func(k storedKey) {
			id := lockID{key: k.key, kind: k.kind()}
			if id.kind != keyReaders && (all || id.kind != keyOther) { // rosters differ by node, so ignore their values
				id.sum = sha256.Sum256([]byte(k.value))
			}
			mu.Lock()
			defer mu.Unlock()
			if _, tagged := stored.RemoveAnyTag(k.key); tagged && !k.shard.IsShard() {
				l.hasShardTags = true
			}
			switch {
			case id.kind == keyFlag, id.kind == keyCounter && !all:
			case id.kind == keyOther && !all:
				others[i]++
			case id.kind == keyRecord:
				if records[k.key] == nil {
					records[k.key] = make(stored.JobCopies, len(set.all))
				}
				records[k.key][i] = k.record()
				records[k.key][i].Age -= time.Since(l.Asked) // scans reach the key at different times
			case id.kind == keyQueue:
				lock := stored.QueueOwner(k.key)
				if queues[lock] == nil {
					queues[lock] = waiterSet{}
				}
				queues[lock].add(i, k)
			default:
				if found[id] == nil {
					found[id] = newFoundLock(k)
				}
				found[id].ttlByNode[i] = k.ttl
				found[id].prefixLen = max(found[id].prefixLen, strings.Index(k.stored, k.shard.Tag))
				if id.kind == keyReaders {
					found[id].readers.add(i, k)
				}
			}
		}
		return set.onMasters(ctx, i, keys.routeKey, func(c server) error { return keys.read(ctx, c, visit) })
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
	l.hideReservationsIfHeld()
	slices.SortFunc(l.Locks, compareLocks)
	l.addWaiters(queues)
	slices.SortFunc(l.Locks, compareLocks)
	l.addJobs(records)
	return l
}

// compareLocks orders entries by key, then by most votes.
func compareLocks(a, b foundLock) int {
	return cmp.Or(strings.Compare(a.Key, b.Key), b.Votes-a.Votes, strings.Compare(a.Holder, b.Holder), int(a.kind-b.kind))
}

// newFoundLock returns an entry for the key and value of k, with no copies counted yet.
func newFoundLock(k storedKey) *foundLock {
	f := &foundLock{Key: k.key, QuotedKey: quoteKey(k.key), kind: k.kind(), ttlByNode: map[int]time.Duration{}}
	switch f.kind {
	case keyLease, keyForeign:
		f.token, f.Foreign = k.value, f.kind == keyForeign
		f.Holder, f.Name = describeToken(k.value)
	case keyReaders:
		f.readers = readerSet{}
	case keyReserved:
		f.Reserved = true
	default:
		f.Foreign = true
	}
	return f
}

// describeToken returns the digest of token, and the holder's name if it has one.
func describeToken(token string) (digest, name string) {
	if match := leaseToken.FindStringSubmatch(token); match != nil {
		name = match[1]
	}
	return redlock.Token(token).Digest(), name
}

// hideReservationsIfHeld removes the reservations of held keys. They are on nodes that
// the holder did not win, and do not mean that the lock is free.
func (l *lockList) hideReservationsIfHeld() {
	held := make(map[string]bool)
	for _, f := range l.Locks {
		held[f.Key] = held[f.Key] || f.Held
	}
	l.Locks = slices.DeleteFunc(l.Locks, func(f foundLock) bool { return f.Reserved && held[f.Key] })
}

// addLock appends f to the list, after counting its copies to decide whether it holds the lock.
func (l *lockList) addLock(f foundLock) {
	f.quorumStatus = l.countCopies(f.ttlByNode)
	switch f.kind {
	case keyReaders:
		f.Readers, f.quorumStatus = l.countReaders(f.readers)
	case keyReserved:
		f.Held, f.Uncertain = false, false
	}
	l.Locks = append(l.Locks, f)
}

// countCopies counts the nodes that store a value, given its TTL on each of them. The result also says
// whether they are a quorum, or may be one with the unreadable nodes, and how long the value lasts.
func (l lockList) countCopies(ttlByNode map[int]time.Duration) quorumStatus {
	ttls := slices.Collect(maps.Values(ttlByNode))
	t := quorumStatus{LeftMS: -1, Votes: len(ttls), Held: len(ttls) >= l.Quorum}
	if ttl := stored.QuorumTTL(ttls, l.Quorum); ttl != noTTL {
		t.LeftMS = cli.Millis(ttl)
	}
	possible := 0
	for i, n := range l.Nodes {
		if _, ok := ttlByNode[i]; ok || n.Error != "" {
			possible++
		}
	}
	t.Uncertain = !t.Held && possible >= l.Quorum
	return t
}

// maxSimilar limits the number of suggested keys.
const maxSimilar = 10

// findSimilar fills l.Similar with the keys and jobs that match patterns. It includes unrecognized
// keys only if no lock or job matches.
func (l *lockList) findSimilar(ctx context.Context, set directNodes, patterns []string) {
	patterns = slices.Compact(patterns)
	for _, pattern := range patterns {
		patterns = append(patterns, stored.RecordPattern(pattern))
	}
	keys := matchingKeys(patterns...)
	similar := findLocks(ctx, set, keys, false)
	if len(similar.Locks)+len(similar.Jobs) == 0 && similar.OtherKeys > 0 {
		similar = findLocks(ctx, set, keys, true)
	}
	suggest := func(quotedKey string) {
		if len(l.Similar) < maxSimilar && !slices.Contains(l.Similar, quotedKey) {
			l.Similar = append(l.Similar, quotedKey)
		}
	}
	for _, f := range similar.Locks {
		suggest(f.QuotedKey)
	}
	for _, j := range similar.Jobs {
		suggest(j.QuotedKey)
	}
	l.searchFailed, l.hasShardTags = similar.lacksQuorum(), similar.hasShardTags
}

// suffixPattern returns a SCAN pattern that matches key under any prefix.
func suffixPattern(key string) string { return "*" + escapeGlob(key) }

// empty reports whether a majority of nodes was read, and no lock, job, similar or other key was found.
func (l lockList) empty() bool {
	return len(l.Locks)+len(l.Jobs)+len(l.Similar)+l.OtherKeys == 0 && !l.lacksQuorum() && !l.searchFailed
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

// NeverExpires reports whether a majority is known to store a foreign value without a TTL at key,
// which blocks the lock permanently. set and prefix must be those of locker.
func NeverExpires(ctx context.Context, locker *redlock.Locker, set cli.NodeSet, prefix, key string) bool {
	seen, err := locker.Inspect(ctx, key)
	if err != nil || seen.Held || seen.NoLock == nil {
		return false
	}
	nodes := newDirectNodes(set, prefix)
	var lasting atomic.Int64
	cli.FanOut(len(seen.Votes), func(i int) error {
		v := seen.Votes[i]
		lasts := v.Vote == quorum.Granted && v.Remaining == 0
		if isWrongType(v.Err) { // Inspect reports no TTL for a key of another type, such as Redisson's lock
			found := findLocks(ctx, directNodes{nodes.all[i : i+1], prefix, nodes.connector}, namedKeys(prefix+key), true).Locks
			lasts = len(found) > 0 && found[0].LeftMS < 0
		}
		if lasts {
			lasting.Add(1)
		}
		return nil
	})
	return int(lasting.Load()) >= quorum.Majority(len(seen.Votes))
}

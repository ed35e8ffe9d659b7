package admin

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// Unlike Locker.Inspect, the locks command also shows the readers and waiters that only
// a minority of nodes lists. It orders waiters by ticket, because positions in queues
// with different members cannot be compared.

// A foundReader combines all nodes' copies of a shared lease.
type foundReader struct {
	Holder string `json:"holder"`         // the lock token's digest
	Name   string `json:"name,omitempty"` // the reader's Config.Name
	quorumStatus

	token string // the reader's lock token
}

// A foundWaiter combines all nodes' copies of an entry in a queue.
type foundWaiter struct {
	Name   string `json:"name,omitempty"` // the waiter's Config.Name
	Shared bool   `json:"shared"`         // it waits for a shared lease
	Votes  int    `json:"votes"`          // number of nodes that list it

	ticket int64        // orders the queue, lowest first
	id     string       // identifies the waiter on all nodes
	nodes  map[int]bool // indexes of the nodes that list it
}

// A readerSet holds the readers of a key: each one's remaining time, by lock token and node index.
type readerSet map[string]map[int]time.Duration

// add records the readers in k, as read from the given node.
func (s readerSet) add(node int, k storedKey) {
	r, _ := k.roster(stored.ReadersHeader)
	for _, e := range r.Entries {
		if s[e.Text] == nil {
			s[e.Text] = map[int]time.Duration{}
		}
		s[e.Text][node] = time.Duration(e.Deadline-r.Now) * time.Millisecond
	}
}

// countReaders returns the readers in s, sorted by name, and whether they hold the lock. The lock gets
// the most votes of any one reader, because readers on different nodes do not add up to a majority.
func (l lockList) countReaders(s readerSet) (readers []foundReader, lock quorumStatus) {
	for token, ttlByNode := range s {
		r := foundReader{quorumStatus: l.countCopies(ttlByNode), token: token}
		r.Holder, r.Name = describeToken(token)
		readers = append(readers, r)
		lock.Votes = max(lock.Votes, r.Votes)
		lock.Uncertain = lock.Uncertain || r.Uncertain
		lock.Held = lock.Held || r.Held
	}
	lock.Uncertain = lock.Uncertain && !lock.Held
	for _, r := range readers {
		if r.Held == lock.Held {
			lock.LeftMS = max(lock.LeftMS, r.LeftMS)
		}
	}
	slices.SortFunc(readers, func(a, b foundReader) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Holder, b.Holder))
	})
	return readers, lock
}

// waiterSet holds the waiters for a key, by ID.
type waiterSet map[string]foundWaiter

// add records the waiters in the queue k, as read from the given node.
func (s waiterSet) add(node int, k storedKey) {
	r, _ := k.roster(stored.QueueHeader)
	for _, e := range r.Entries {
		entry := stored.ParseWaiter(e.Text)
		entry.ID, _ = k.shard.RemoveTag(entry.ID)
		w, ok := s[entry.ID]
		if !ok {
			w = foundWaiter{Name: entry.Name, Shared: entry.Reads, id: entry.ID, nodes: map[int]bool{}}
		}
		w.nodes[node] = true
		w.Votes = len(w.nodes)
		w.ticket = max(w.ticket, entry.Ticket) // nodes may differ, and a new waiter adopts its largest ticket
		s[entry.ID] = w
	}
}

// addWaiters adds each queue's waiters to the first entry for its lock in the sorted list. If there
// is none, it appends one, so the caller must sort again: inserting them would take quadratic time.
func (l *lockList) addWaiters(queues map[string]waiterSet) {
	sorted := len(l.Locks)
	for key, s := range queues {
		if len(s) == 0 {
			continue
		}
		i, found := slices.BinarySearchFunc(l.Locks[:sorted], key, func(f foundLock, key string) int { return strings.Compare(f.Key, key) })
		if !found {
			i = len(l.Locks)
			l.Locks = append(l.Locks, foundLock{Key: key, QuotedKey: quoteKey(key), kind: keyQueue})
		}
		l.Locks[i].Waiters = slices.SortedFunc(maps.Values(s), func(a, b foundWaiter) int {
			return cmp.Or(cmp.Compare(a.ticket, b.ticket), strings.Compare(a.id, b.id))
		})
	}
}

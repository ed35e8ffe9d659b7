package redisnode

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A loginHistory is what a node remembers across connections to check their logins.
type loginHistory struct {
	userMayChange atomic.Bool // a new connection may get another user, so its ACL denials prompt login checks

	mu     sync.Mutex   // guards writes
	writes writeHistory // recent operations on any of the node's connections
}

// A writeHistory lists the keys that a node was recently asked to write, to test a new login against them.
type writeHistory struct {
	keys        recentKeys // keys of recent operations, whether granted or not
	granted     recentKeys // keys on which the node recently voted yes; login checks test whether a user may set them
	lastGranted string     // key of the latest granted operation
	lastSent    time.Time  // when the latest operation completed, granted or not
}

// recentKeys holds the latest distinct keys, oldest first. Its copies are not affected by add.
type recentKeys []string

// maxRecentKeys is small, because trying a new login takes a round trip for each key.
const maxRecentKeys = 16

// add appends key unless it is present, and drops the oldest key beyond maxRecentKeys.
func (r *recentKeys) add(key string) {
	if !slices.Contains(*r, key) {
		*r = append((*r)[max(0, len(*r)+1-maxRecentKeys):], key)
	}
}

// snapshot returns a copy of the record of the node's recent writes.
func (h *loginHistory) snapshot() writeHistory {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.writes
}

// record adds batch's writes to l.history. A granted release proves the login, and clears l.unproven.
func (l *loginChecks) record(batch []*node.Op) {
	l.history.mu.Lock()
	defer l.history.mu.Unlock()
	w, now := &l.history.writes, time.Now()
	for _, op := range batch {
		if op.Kind == node.OpInspect {
			continue
		}
		w.keys.add(op.Key)
		w.lastSent = now
		if op.Reply.Vote != quorum.Granted {
			continue
		}
		w.granted.add(op.Key)
		w.lastGranted = op.Key
		if op.Kind == node.OpRelease {
			l.unproven.Store(false)
		}
	}
}

package lane

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// Close makes [Lane.Run] return once all calls and cleanup releases have
// finished. It does not wait.
func (l *Lane) Close() {
	l.mu.Lock()
	l.closing = true
	hangUp := l.hangUp
	l.mu.Unlock()
	if hangUp != nil && l.isDrained() {
		hangUp()
	}
	l.wakeUp()
}

// Abandon makes [Lane.Run] return without finishing its work, and without reporting the
// node as down. It does not wait. Call it only after Close, when no caller awaits a reply.
func (l *Lane) Abandon() {
	l.mu.Lock()
	l.abandoned = true
	l.mu.Unlock()
	l.Close()
}

// isDrained reports whether the lane is closing and has nothing left to do.
func (l *Lane) isDrained() bool {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(l.sinceStart(now))
	return l.abandoned || l.closing && len(l.queue) == l.dead && len(l.cleanup) == 0 && l.underway == 0 && len(l.unanswered) == 0
}

// IsAbsent reports whether the node has released or denied g's key, or was never sent it.
func (l *Lane) IsAbsent(g *Grant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return g.isAbsent()
}

// Unreleased returns the grants whose keys the lane has yet to release. It may repeat some.
func (l *Lane) Unreleased() []*Grant {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(l.sinceStart(now))
	return l.unreleased()
}

// unreleased implements Unreleased. l.mu must be held.
func (l *Lane) unreleased() []*Grant {
	calls := slices.Concat(l.queue, l.unanswered)
	for i := range l.flights {
		if f := &l.flights[i]; !f.sentAt.IsZero() {
			calls = append(calls, f.calls...)
		}
	}
	grants := slices.Clone(l.cleanup)
	for _, c := range calls {
		if g := c.Grant; g != nil && !g.isAbsent() && (c.Op.Kind == node.OpRelease || g.unwanted) {
			grants = append(grants, g)
		}
	}
	return grants
}

// Leftovers returns the grants whose keys may remain on the node, each with the longest
// time that the node may keep it. Call it after [Lane.Run] has returned.
func (l *Lane) Leftovers() map[*Grant]time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	left := make(map[*Grant]time.Duration)
	for _, g := range append(l.unreleased(), l.forgotten...) {
		if g.state == there {
			left[g] = g.maxLifetime()
		}
	}
	return left
}

package lane

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// Close makes [Lane.Run] return once all requests and cleanup releases have ended. It does not wait.
func (l *Lane) Close() {
	l.mu.Lock()
	l.closing = true
	cancelRun := l.cancelRun
	l.mu.Unlock()
	if cancelRun != nil && l.isDrained() {
		cancelRun()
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

// isDrained reports whether Run may return: the lane is abandoned, or is closing with no work left.
func (l *Lane) isDrained() bool {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(l.sinceStart(now))
	if l.abandoned {
		return true
	}
	if !l.closing {
		return false
	}
	return !l.hasWork() && l.requestsInFlight == 0 && len(l.unanswered) == 0
}

// A Lock identifies a lock token under one key.
type Lock struct {
	Key   string     // the key as stored on the node
	Token node.Token // the lock token that the key may hold
}

// Unreleased returns the locks that were released or undone but may still be on the node, each with
// the longest time that the node may keep it. Any other released or undone lock is not on the node:
// it was deleted, denied or never sent, or has expired.
func (l *Lane) Unreleased() map[Lock]time.Duration {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(l.sinceStart(now))
	requests := slices.Concat(l.queue, l.unanswered)
	for _, b := range l.batches {
		requests = append(requests, b.requests...)
	}
	states := slices.Concat(l.cleanup, l.unreleasedAtClose)
	for _, req := range requests {
		if ts := req.TokenState; ts != nil && (req.Op.Kind == node.OpRelease || ts.releaseOnReply) {
			states = append(states, ts)
		}
	}
	locks := make(map[Lock]time.Duration)
	for _, ts := range states {
		if ts.presence == maybeSet || ts.acquire.state == queued {
			lock := Lock{ts.acquire.Op.Key, ts.acquire.Op.Token}
			locks[lock] = max(locks[lock], ts.maxLifetime())
		}
	}
	return locks
}

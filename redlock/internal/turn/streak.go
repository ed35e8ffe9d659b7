package turn

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// After a streak, a process leaves the key free for Yield per second that the
	// streak lasted, but at least Yield and at most maxYield. With the default
	// backoff, a waiter polls about that often; see Rivals.Learn.
	Yield    = 16 * time.Millisecond
	maxYield = 250 * time.Millisecond

	maxStreakLeases = 16          // consecutive leases, where others want the key
	maxQuietStreak  = time.Second // how long a streak may last where nobody seems to
	maxUncontended  = 8           // streaks without anybody coming, and rivals are gone
	maxStreaks      = 1000        // keys that a queue remembers rivals of

	// Where no rival is known, every fourth lease is released before the next one is asked
	// for, and not together with it. That costs one round trip in five, and a rival meets a
	// free key within four leases, and not only after a second.
	freeEvery = 4
)

// A streak is a sequence of leases on a key that stayed within this process. Each
// acquire directly follows the previous release, so other processes would rarely
// find the key free. Streaks are therefore bounded, as in lock cohorting.
type streak struct {
	began, last clock.Instant // when the first lease was won, and when the last one ended
	n           int           // leases
	limit       int           // of n; 0 if no other process is known to want the key
	alone       int           // how many streaks before this one ended without anybody coming
}

// next is the streak with one more lease. waiting is how many are in the queue. One that
// took more than one attempt had rivals: it is the first of a new streak, in which those
// who wait now get their turn.
func (s streak) next(won clock.Instant, attempts, waiting int) streak {
	switch {
	case attempts > 1:
		return streak{won, won, 1, min(1+waiting, maxStreakLeases), 0}
	case s.n == 0 || s.shouldYield(won) && s.alone == maxUncontended:
		return streak{won, won, 1, 0, 0}
	case s.shouldYield(won):
		return streak{won, won, 1, s.limit, s.alone + 1}
	default:
		return streak{s.began, won, s.n + 1, s.limit, s.alone}
	}
}

// withContention is the streak once a node has denied one of its leases, which others had there: they
// came while the key was free, and more cannot be known of them.
func (s streak) withContention(waiting int) streak {
	s.alone = 0
	if s.limit == 0 {
		s.limit = min(1+waiting, maxStreakLeases)
	}
	return s
}

// leavesGap reports whether others may find the key free after this lease, which the
// next one's acquire would follow at once: that is how a process that is not known to
// have rivals meets them.
func (s streak) leavesGap() bool { return s.limit == 0 && s.n%freeEvery == freeEvery-1 }

// shouldYield reports whether others should go first. After a pause they have had the
// chance.
func (s streak) shouldYield(now clock.Instant) bool {
	switch {
	case s.n == 0 || now.Lower(s.last) >= maxQuietStreak:
		return false
	case s.limit == 0:
		// This must not depend on now: next has to agree with the decision to yield.
		return s.last.Lower(s.began) >= maxQuietStreak
	}
	return s.n >= s.limit
}

// gapLeft returns how much longer the key must stay free to complete a yield.
func (s streak) gapLeft(now clock.Instant) time.Duration {
	gap := min(max(s.last.Lower(s.began)/maxQuietStreak*Yield, Yield), maxYield)
	return max(0, gap-now.Lower(s.last))
}

// hasLapsed reports whether a streak without known competitors has ended by itself,
// because the key has been free for as long as a yield.
func (s streak) hasLapsed(now clock.Instant) bool { return s.limit == 0 && s.gapLeft(now) == 0 }

// worthSaving reports whether the streak should continue if the key is acquired
// again, as by a single goroutine in a loop. A loop of very short leases needs
// no yield: its key is free for a large share of the time.
func (s streak) worthSaving() bool {
	return s.limit > 0 || s.n > 0 && s.last.Lower(s.began) >= time.Millisecond
}

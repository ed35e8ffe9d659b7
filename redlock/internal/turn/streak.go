package turn

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// Yield is how long a process leaves a key free for other processes, per
	// second that it has held the key through consecutive leases. The whole
	// pause is between minYield and maxYield; see [streak.pauseLeft]. With the default
	// backoff, a waiter polls about once in such a pause; see [Contenders.Learn].
	Yield    = 16 * time.Millisecond
	minYield = 1500 * time.Microsecond
	maxYield = 250 * time.Millisecond

	maxStreakLeases = 16          // maximum leases in a streak under contention
	maxQuietStreak  = time.Second // maximum duration of a streak without known contention
	maxUncontended  = 12          // streaks without a competitor before contention is considered over
	maxStreaks      = 1000        // maximum number of idle keys whose streaks are saved

	// Without known contention, every fourth release completes before the next
	// acquire is sent, instead of being batched with it. This costs one round
	// trip in five, and lets a competitor find the key free within four leases
	// rather than after a second.
	freeEvery = 4
)

// A streak is a sequence of leases on a key that stayed within this process. Each
// acquire directly follows the previous release, so other processes would rarely
// find the key free. Streaks are therefore bounded, as in lock cohorting.
type streak struct {
	began, last    clock.Instant // began is when the first lease was won; last, when the latest was won or ended
	leases         int           // number of leases so far
	limit          int           // leases after which to yield; 0 if no other process is known to want the key
	uncontended    int           // consecutive earlier streaks without a competitor; maxUncontended lifts limit
	rivals         int           // moving average of the changes of holder that a wait for the key has seen
	hadLocalWaiter bool          // a goroutine has waited in the local queue for one of the leases
	restarts       bool          // the next lease restarts the streak's duration, but not its lease count
}

// next returns the streak after one more lease. waiting is the length of the
// local queue. A lease that took several attempts indicates contention, and
// starts a new streak sized for the current waiters.
func (s streak) next(won clock.Instant, attempts, waiting int) streak {
	fresh := streak{began: won, last: won, leases: 1, rivals: s.rivals, hadLocalWaiter: waiting > 0}
	if attempts > 1 {
		fresh.limit = min(1+waiting, maxStreakLeases)
		return fresh
	}
	if s.leases == 0 {
		return fresh
	}
	if !s.shouldYield(won) {
		if s.restarts {
			s.began, s.restarts = won, false
		}
		s.last = won
		s.leases++
		return s
	}
	if s.uncontended == maxUncontended {
		return fresh // the competitors have left, so the limit is lifted
	}
	fresh.limit = s.limit
	fresh.uncontended = s.uncontended + 1
	return fresh
}

// withContention returns s marked as contended. It is used when a node denied
// one of the streak's leases, which is the only sign that another process tried
// to acquire the key while it was free.
func (s streak) withContention(waiting int) streak {
	s.uncontended = 0
	if s.limit == 0 {
		s.limit = min(1+waiting, maxStreakLeases)
	}
	return s
}

// mustAwaitRelease reports whether the next acquire must wait for the current lease's release to
// complete. The key is then briefly free, so that an unknown competitor can show itself.
func (s streak) mustAwaitRelease() bool { return s.limit == 0 && s.leases%freeEvery == freeEvery-1 }

// isContended reports whether another process has recently wanted the key.
func (s streak) isContended(now clock.Instant) bool {
	return s.limit > 0 && now.Lower(s.last) < maxQuietStreak
}

// shouldYield reports whether the streak has reached its limit, so that other processes go first. The
// limit is s.limit leases, or maxQuietStreak without known contention. It reports false if the key has
// been idle for maxQuietStreak.
func (s streak) shouldYield(now clock.Instant) bool {
	switch {
	case s.leases == 0 || now.Lower(s.last) >= maxQuietStreak:
		return false
	case s.limit == 0:
		// Do not use now here: streak.next calls shouldYield again later and
		// must get the same answer.
		return s.last.Lower(s.began) >= maxQuietStreak
	}
	return s.leases >= s.limit
}

// pauseLeft returns how much longer the key must stay free to complete a yield. Known competitors
// poll often at first, so they need less than Yield after a short streak. They get twice as long
// after each pause that they have missed.
func (s streak) pauseLeft(now clock.Instant) time.Duration {
	held := s.last.Lower(s.began)
	pause := min(max(held/maxQuietStreak*Yield, Yield), maxYield)
	if s.limit > 0 && held/2 < Yield {
		pause = min(max(held/2<<s.uncontended, minYield), Yield)
	}
	return max(0, pause-now.Lower(s.last))
}

// hasLapsed reports whether a streak without known competitors can be forgotten, because the key has
// already been free for as long as a yield takes.
func (s streak) hasLapsed(now clock.Instant) bool { return s.limit == 0 && s.pauseLeft(now) == 0 }

// worthSaving reports whether to remember the streak, so that it continues if
// the key is acquired again, for example by one goroutine in a loop. A loop of
// very short leases need not pause for other processes, because its key is free
// much of the time.
func (s streak) worthSaving() bool {
	if s.limit > 0 {
		return true
	}
	return s.leases > 0 && s.last.Lower(s.began) >= time.Millisecond
}

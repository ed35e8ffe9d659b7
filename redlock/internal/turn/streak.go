package turn

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// After a row, a process leaves the key free for Yield per second that the
	// row lasted, but at least Yield and at most maxYield. With the default
	// backoff, a waiter polls about that often; see Rivals.Learn.
	Yield    = 16 * time.Millisecond
	maxYield = 250 * time.Millisecond

	longest    = 16          // leases in a row, where others want the key
	quiet      = time.Second // how long a row may last where nobody seems to
	fruitless  = 8           // rows without anybody coming, and rivals are gone
	maxRivalry = 1000        // keys that a queue remembers rivals of

	// Where no rival is known, every fourth lease is released before the next one is asked
	// for, and not together with it. That costs one round trip in five, and a rival meets a
	// free key within four leases, and not only after a second.
	freeEvery = 4
)

// handoffs are how often a key has gone from one goroutine of this process to the next,
// with no other process in between as far as this one knows: a row of leases. Since the
// next one asks right behind the release, others hardly ever find the key free, and would
// wait for as long as this process wants it: so a row ends. The field knows this as lock
// cohorting.
type handoffs struct {
	began, last clock.Instant // when the first lease was won, and when the last one ended
	n           int           // leases
	limit       int           // of n; 0 if no other process is known to want the key
	alone       int           // how many rows before this one ended without anybody coming
}

// next is the row with one more lease. waiting is how many are in the queue. One that
// took more than one attempt had rivals: it is the first of a new row, in which those
// who wait now get their turn.
func (h handoffs) next(won clock.Instant, attempts, waiting int) handoffs {
	switch {
	case attempts > 1:
		return handoffs{won, won, 1, min(1+waiting, longest), 0}
	case h.n == 0 || h.over(won) && h.alone == fruitless:
		return handoffs{won, won, 1, 0, 0}
	case h.over(won):
		return handoffs{won, won, 1, h.limit, h.alone + 1}
	default:
		return handoffs{h.began, won, h.n + 1, h.limit, h.alone}
	}
}

// met is the row once a node has denied one of its leases, which others had there: they
// came while the key was free, and more cannot be known of them.
func (h handoffs) met(waiting int) handoffs {
	h.alone = 0
	if h.limit == 0 {
		h.limit = min(1+waiting, longest)
	}
	return h
}

// freesFirst reports whether others may find the key free after this lease, which the
// next one's acquire would follow at once: that is how a process that is not known to
// have rivals meets them.
func (h handoffs) freesFirst() bool { return h.limit == 0 && h.n%freeEvery == freeEvery-1 }

// over reports whether others should go first. After a pause they have had the
// chance.
func (h handoffs) over(now clock.Instant) bool {
	switch {
	case h.n == 0 || now.Lower(h.last) >= quiet:
		return false
	case h.limit == 0:
		// This must not depend on now: next has to agree with the decision to yield.
		return h.last.Lower(h.began) >= quiet
	}
	return h.n >= h.limit
}

// gapLeft returns how much longer the key must stay free to complete a yield.
func (h handoffs) gapLeft(now clock.Instant) time.Duration {
	gap := min(max(h.last.Lower(h.began)/quiet*Yield, Yield), maxYield)
	return max(0, gap-now.Lower(h.last))
}

// lapsed reports whether a row without known competitors has ended by itself,
// because the key has been free for as long as a yield.
func (h handoffs) lapsed(now clock.Instant) bool { return h.limit == 0 && h.gapLeft(now) == 0 }

// worthKeeping reports whether the row should continue if the key is acquired
// again, as by a single goroutine in a loop. A loop of very short leases needs
// no yield: its key is free for a large share of the time.
func (h handoffs) worthKeeping() bool {
	return h.limit > 0 || h.n > 0 && h.last.Lower(h.began) >= time.Millisecond
}

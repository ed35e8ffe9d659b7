package fair

import (
	"context"
	"math/bits"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/nodeset"
	"github.com/quorumlock/quorumlock/redlock/internal/round"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A waiter that will be notified still makes an attempt now and then, to keep its
// entry and to get past holders and waiters that have stopped. These are the longest
// pauses between such attempts.
const (
	PausePerWaiter = 500 * time.Millisecond // for each waiter ahead
	MaxPause       = 2 * time.Second
)

// reservationLapse is the time after which an unused reservation has expired. The margin covers the nodes'
// rounding.
const reservationLapse = node.TurnTime + 10*time.Millisecond

// MaxTicket is the largest proposed ticket. It leaves room below 2^53, where Lua's numbers lose precision.
const MaxTicket = 1 << 52

// partialBackoff is added to the argument of Config.Backoff for a waiter that has lost a
// subscription, or that only a minority has notified. Usually the other notifications
// are about to arrive.
const partialBackoff = 4

// A Waiter is a process's wait for one key. It may pass from one call to another. Only
// one goroutine at a time may use it, except that calls of BeginAttempt may overlap.
type Waiter struct {
	listener *Listener // supplies the settings and the notifications
	key      string    // the key that is waited for, including the Locker's prefix
	shared   bool      // the call wants a shared lease
	position *position // the state of its entries; nil while it is not in the fair queues

	repeats int    // attempts since ahead or holder last changed; lengthens the backoff
	ahead   int    // number of waiters ahead at the latest attempt
	holder  string // the key's holder as last recorded, or ""; a new one resets repeats

	reserved   bool          // the latest attempt found the key reserved and without a holder
	reservedAt clock.Instant // when the key was first found reserved with ahead unchanged; predicts the expiry
}

// NewWaiter returns a waiter that is not in the fair queues yet. key includes the prefix, and
// shared means that the call wants a shared lease.
func (s *Listener) NewWaiter(key string, shared bool) *Waiter {
	return &Waiter{listener: s, key: key, shared: shared}
}

// Join makes the waiter's next attempt enter the fair queues, and reports whether the waiter was
// outside them. It must not be called once [Config.Group] may have finished, and must be followed by
// [Waiter.Leave].
func (w *Waiter) Join() bool {
	if w.position != nil {
		return false
	}
	w.position = w.listener.newPosition(min(max(w.listener.cfg.Clock.Now().Wall().UnixMicro(), 1), MaxTicket))
	return true
}

// BeginAttempt returns the entry that the next acquire must insert or refresh on each
// node. If that acquire fails, onReply must receive its replies, including late ones.
// Both results are nil if w is nil or has not joined.
func (w *Waiter) BeginAttempt() (entries []node.Waiter, onReply func(int, node.Reply)) {
	if w == nil || w.position == nil {
		return nil, nil
	}
	return w.position.beginAttempt()
}

// AwaitTurn waits until the next attempt is due, ctx is done or [Config.Closing] is
// closed. voters are the nodes that could grant the attempt, and holder identifies
// the key's holder, if known. The waiter must have joined.
func (w *Waiter) AwaitTurn(ctx context.Context, voters nodeset.Set, holder string) {
	cfg := &w.listener.cfg
	begun := cfg.Clock.Now()
	s := w.position.status()
	w.recordAttempt(s, holder, begun)
	majority := quorum.Majority(cfg.Nodes.Len())
	expectsNotification := s.ahead > 0 && (s.listening&voters).Len() >= majority
	var delay time.Duration
	if expectsNotification {
		delay = w.fallbackDelay(s, begun)
	} else {
		delay = cfg.Backoff(w.repeats + bits.Len(uint(s.ahead)))
	}
	timer := cfg.Clock.NewTimer(max(delay, 1))
	defer timer.Stop()
	shortened := false
	for {
		notified := (s.notified & voters).Len()
		switch {
		case s.outdated || notified >= majority:
			return
		case (notified > 0 || s.unsubscribed) && !shortened:
			// Attempt sooner. If the fair queues differ, no waiter may be first on a majority, and only
			// an attempt repairs them before the reservations expire. The backoff prevents a busy loop
			// if attempts keep breaking connections.
			shortened = true
			backoff := cfg.Backoff(w.repeats + partialBackoff)
			left := delay - cfg.Clock.Now().Lower(begun)
			if backoff < left {
				timer.Reset(max(backoff, 1))
			}
		}
		select {
		case <-w.position.changed:
			s = w.position.status()
		case <-timer.C():
			return
		case <-ctx.Done():
			return
		case <-cfg.Closing:
			return
		}
	}
}

// recordAttempt updates the inputs of w's next delay after an attempt that has failed with status s.
// holder identifies the key's holder, if known.
func (w *Waiter) recordAttempt(s positionStatus, holder string, now clock.Instant) {
	moved := s.ahead != w.ahead
	if !w.reserved || moved {
		w.reservedAt = now
	}
	w.reserved = s.reserved && holder == ""

	w.repeats++
	newHolder := holder != "" && holder != w.holder
	if moved || newHolder {
		w.repeats = 0
		w.ahead = s.ahead
		w.holder = holder
	}
}

// fallbackDelay returns how long to wait for notifications before making an attempt
// without them. s.ahead must be positive.
func (w *Waiter) fallbackDelay(s positionStatus, now clock.Instant) time.Duration {
	// The seed differs between waiters, and is reproducible under a simulated clock.
	random := rand.New(rand.NewPCG(uint64(now.Wall().UnixNano()), uint64(s.ticket)))
	longest := min(time.Duration(s.ahead)*PausePerWaiter, MaxPause)
	delay := time.Duration(random.Int64N(int64(longest)))
	// No waiter is notified when a reservation expires unused, so attempt then, and once more in case
	// that was early. A longer reservation is that of a writer that waits for readers.
	if waited := now.Lower(w.reservedAt); w.reserved && waited < 2*reservationLapse {
		delay = reservationLapse - waited%reservationLapse
	}
	return delay
}

// Leave removes the waiter's entries, if it has joined, without waiting for the replies. An entry that
// it fails to remove delays the next waiter, as that of a paused process does.
func (w *Waiter) Leave() {
	if w.position == nil {
		return
	}
	cfg := &w.listener.cfg
	op := node.Op{Kind: node.OpRelease, Key: w.key, Token: cfg.NewToken(), Fair: true, Shared: w.shared, Waiter: &node.Waiter{ID: w.position.id}}
	w.listener.removePosition(w.position)
	w.position = nil
	cfg.Nodes.Start(round.Spec{Op: op, Start: cfg.Clock.Now()})
}

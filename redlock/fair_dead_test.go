package redlock

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/fair"
	"github.com/quorumlock/quorumlock/redlock/internal/turn"
)

// The first attempt reaches no node. If the second sent the ticket from the client's clock
// as final, it would overtake a waiter whose clock is ahead.
func TestFairTicketIsProposedUntilAnswered(t *testing.T) {
	withFairSet(t, func(s *fairSet) {
		s.hold()
		s.enqueue("a", fair.MaxTicket, true)
		l := s.locker(Config{Name: "b"})
		w := l.listener.NewWaiter("k", false)
		w.Join()
		defer w.Leave()
		w.BeginAttempt()
		for range 2 {
			l.attempt(s.Context(), "k", l.clock.Now(), attemptPlan{timeout: l.nodeTimeout, first: turn.AllNodes, waiter: w})
			time.Sleep(2 * fairRTT)
			s.wantQueue("a b")
		}
	})
}

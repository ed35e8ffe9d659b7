package scene

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Kind classifies the outcome of a scenario.
type Kind string

// Scenario outcomes.
const (
	Alone    Kind = "alone"    // the processes ran one at a time
	Barely   Kind = "barely"   // no overlap, but a lease nearly expired
	Luck     Kind = "luck"     // no overlap, although a process outlived its lease
	Refused  Kind = "refused"  // the processes overlapped, and the stale write was rejected
	Lost     Kind = "lost"     // the processes overlapped, and an update was lost
	Told     Kind = "told"     // a process detected its lost lease and did not write
	NoQuorum Kind = "noquorum" // too few nodes could vote
	Waited   Kind = "waited"   // a process timed out waiting for the lock
)

// formatSeconds formats d in seconds, rounded to a tenth, with a minimum of 0.1.
func formatSeconds(d time.Duration) string {
	return fmt.Sprintf("%g s", math.Round(max(d.Seconds(), 0.1)*10)/10)
}

// sentence classifies the outcome and returns its headline and explanation.
func (p *simulation) sentence() (kind Kind, headline, why string) {
	a, b := &p.processes[0], &p.processes[1]
	_, together := p.together()
	overlap := p.overlap().length() > 0
	for i := range p.processes {
		if x := &p.processes[i]; !x.works() {
			if errors.Is(x.without, redlock.ErrNoQuorum) {
				return NoQuorum, x.name + " cannot acquire the lock.", "A lock needs a majority of the nodes, and too few can vote. The process does not run, so the stock stays correct."
			}
			return Waited, x.name + " times out waiting for the lock.", "The other process keeps renewing its lease and holds the lock throughout."
		}
	}
	late, next := a, b
	if b.end > a.end && b.got < a.got {
		late, next = b, a
	}
	switch {
	case late.told:
		why := fmt.Sprintf("%s checks its lease before writing, finds that it has expired, and skips the write.", late.name)
		if together > 0 {
			return Told, fmt.Sprintf("Both processes run for %s, but one stops in time.", formatSeconds(together)), why
		}
		return Told, late.name + " detects the expired lease and stops.", why
	case overlap && late.refused && late.checked != 0:
		return Refused, "The lease check passes, yet both processes run.",
			fmt.Sprintf("%s held the lock at the check but lost it before the write arrived. The database has seen fencing token %d and rejects the write.", late.name, next.number)
	case overlap && late.refused:
		return Refused, fmt.Sprintf("The lease expires, and both processes run for %s.", formatSeconds(together)),
			fmt.Sprintf("The stock stays correct: the database has seen fencing token %d, so it rejects the write from %s, which carries %d.", next.number, late.name, late.number)
	case overlap:
		return Lost, fmt.Sprintf("Two items are sold, but the stock only drops to %d.", p.stock(math.MaxInt64)), p.whyLost(late, next)
	}
	return p.alone()
}

func (p *simulation) whyLost(late, next *process) string {
	read := fmt.Sprintf("Both processes read %d and write %d. ", late.read, late.read-1)
	switch {
	case p.Database == Ignores:
		return read + "The database ignores fencing tokens, so the last write wins."
	case late.end < next.end:
		return read + fmt.Sprintf("The database accepts the write with fencing token %d because it has not yet seen fencing token %d.", late.number, next.number)
	}
	return read
}

// alone describes a scenario in which the processes do not overlap.
func (p *simulation) alone() (kind Kind, headline, why string) {
	for i := range p.processes {
		x := &p.processes[i]
		lease := x.got + seconds(p.Lease)
		switch {
		case x.over:
			return Luck, "No overlap, but only by luck.",
				fmt.Sprintf("%s kept running after its lease expired. If the other process had arrived then, both would have run.", x.name)
		case !p.Renew && lease-x.end < 300*time.Millisecond:
			return Barely, "No overlap, but only just.",
				fmt.Sprintf("%s finished %s before its lease expired. With a slightly longer delay, both processes could have run.", x.name, formatSeconds(lease-x.end))
		}
	}
	for _, d := range p.Down {
		if back := seconds(d.Back); back > 0 && p.processes[1].got > p.processes[0].end+time.Second && back < p.processes[1].got && p.votesAgain(d) > p.processes[1].asked {
			return Alone, "No overlap: B waits for the quarantine to end.",
				"The restarted nodes lost A\u2019s lock. They cannot vote until it would have expired; otherwise B could acquire it while A is running."
		}
	}
	return Alone, "One process runs at a time.", "Each process finishes before its lease expires. This is the normal case."
}

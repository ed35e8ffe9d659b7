package history

import (
	"math/bits"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// An Absence is an interval during which a node was faulted.
type Absence struct {
	Node int // zero-based node index

	// Injecting and removing a fault take time. The fault started after Began
	// and was certainly active from Gone to Returning. The node replied again
	// at Back.
	Began, Gone, Returning, Back time.Duration

	Late bool // the node was slow but still replied

	// A restarted node does not count toward a quorum for some time. That time
	// ends no earlier than Returning+MaxTTL and no later than Back+Quarantine.
	// Quarantine is zero if the node lost no data.
	Quarantine, MaxTTL time.Duration
}

// Outages describes the node faults in a run.
type Outages struct {
	Nodes    int       // total number of nodes
	Absences []Absence // one per fault and node
}

// TooMany returns the smallest number of failed nodes that prevents a quorum.
func (o Outages) TooMany() int { return o.Nodes - quorum.Majority(o.Nodes) + 1 }

func (o Outages) count(such func(Absence) bool) int {
	var found uint
	for _, a := range o.Absences {
		if such(a) {
			found |= 1 << a.Node
		}
	}
	return bits.OnesCount(found)
}

// AtFault returns the number of nodes that may have been faulted or quarantined
// at any time in [from, to].
func (o Outages) AtFault(from, to time.Duration) int {
	return o.count(func(a Absence) bool { return a.Began <= to && from <= a.Back+a.Quarantine })
}

// Unfounded returns the holds that were requested and granted while a quorum
// was certainly impossible, because too many nodes were down or quarantined.
func (o Outages) Unfounded(holds []Hold) []Hold {
	return slices.DeleteFunc(slices.Clone(holds), func(h Hold) bool {
		return o.count(func(a Absence) bool {
			return !a.Late && a.Gone <= h.Called && h.Acquired <= a.Returning+min(a.Quarantine, a.MaxTTL)
		}) < o.TooMany()
	})
}

// Silent yields each interval during which a quorum may have been impossible
// because too many nodes were unresponsive. It ignores quarantine.
func (o Outages) Silent(yield func(from, to time.Duration) bool) {
	var moments []time.Duration
	for _, a := range o.Absences {
		moments = append(moments, a.Began, a.Back)
	}
	slices.Sort(moments)
	var from time.Duration
	was := false
	for _, at := range moments {
		is := o.count(func(a Absence) bool { return !a.Late && a.Began <= at && at < a.Back }) >= o.TooMany()
		if is && !was {
			from = at
		}
		if was && !is && !yield(from, at) {
			return
		}
		was = is
	}
}

package run

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A quarantineFeed passes the quarantine events of all lockers to the timeline without
// blocking the lockers.
type quarantineFeed struct {
	names []string      // each node's name in the library's events, to find the node's index
	ready chan struct{} // signaled after each new event

	mu     sync.Mutex        // guards events
	events []quarantineEvent // the reported quarantines that take has not yet returned
}

// A quarantineEvent is one locker's report that a node is quarantined.
type quarantineEvent struct {
	redlock.QuarantineEvent
	locker int       // index of the locker that reported it
	at     time.Time // when it was reported
}

// newQuarantineFeed returns an empty feed for the nodes at urls.
func newQuarantineFeed(urls []string) (*quarantineFeed, error) {
	nodes, err := redlock.ParseNodes(urls...)
	f := &quarantineFeed{ready: make(chan struct{}, 1)}
	for _, n := range nodes {
		f.names = append(f.names, n.String())
	}
	return f, err
}

// trace returns hooks that add the quarantine events of the locker with the given index to f.
func (f *quarantineFeed) trace(locker int) *redlock.Trace {
	return &redlock.Trace{Quarantined: func(e redlock.QuarantineEvent) {
		f.mu.Lock()
		f.events = append(f.events, quarantineEvent{e, locker, time.Now()})
		f.mu.Unlock()
		select {
		case f.ready <- struct{}{}:
		default:
		}
	}}
}

// take removes and returns the pending events.
func (f *quarantineFeed) take() (events []quarantineEvent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	events, f.events = f.events, nil
	return events
}

// reportQuarantine describes one quarantine of a node. Times count from the start of the load.
type reportQuarantine struct {
	Node   string                  `json:"node"`    // the quarantined node; n1 is the first
	Cause  redlock.QuarantineCause `json:"cause"`   // why the node was quarantined, such as a restart
	BeganS float64                 `json:"began_s"` // when the first locker noticed it; 0 if before the load
	UntilS float64                 `json:"until_s"` // when it ends for the last locker, since the load began

	lockers []int // indexes of the lockers that have reported it; a second report from one is a new quarantine
}

// recordQuarantines records and prints the pending quarantines. Each is shown once, although every
// locker reports it.
func (t *timeline) recordQuarantines() {
	for _, e := range t.feed.take() {
		began := e.at.Sub(t.epoch)
		q := reportQuarantine{
			Node: fmt.Sprint("n", slices.Index(t.feed.names, e.Node)+1), Cause: e.Cause,
			BeganS: max(0, began).Seconds(), UntilS: (began + e.For).Seconds(), lockers: []int{e.locker},
		}
		if q.UntilS <= 0 {
			continue
		}
		if known := t.lastQuarantine(q.Node); known != nil && known.Cause == q.Cause && known.UntilS > q.BeganS && !slices.Contains(known.lockers, e.locker) {
			known.UntilS, known.lockers = max(known.UntilS, q.UntilS), append(known.lockers, e.locker)
			continue
		}
		t.quarantines = append(t.quarantines, q)
		fmt.Fprintf(t.out, "%7.1fs   %s quarantined until %.1fs: %s\n", q.BeganS, q.Node, q.UntilS, words(string(q.Cause)))
	}
}

// isQuarantined reports whether the quarantine of any node lasts beyond now.
func (t *timeline) isQuarantined(now time.Duration) bool {
	return slices.ContainsFunc(t.quarantines, func(q reportQuarantine) bool { return q.UntilS > now.Seconds() })
}

// lastQuarantine returns the latest quarantine of node, or nil.
func (t *timeline) lastQuarantine(node string) *reportQuarantine {
	for i, q := range slices.Backward(t.quarantines) {
		if q.Node == node {
			return &t.quarantines[i]
		}
	}
	return nil
}

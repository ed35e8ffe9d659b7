// Package scene computes the demo page's content by running the real library.
// The page sends a [Question] and only renders the [Answer].
package scene

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Settings describes a scenario in which processes A and B compete for a lock.
// Times are in seconds.
type Settings struct {
	Work     float64 `json:"work"`     // how long each process works, excluding pauses
	Lease    float64 `json:"lease"`    // TTL of the lock
	Pause    float64 `json:"pause"`    // when A pauses
	PauseFor float64 `json:"pauseFor"` // how long A pauses
	Comes    float64 `json:"comes"`    // when B requests the lock
	Renew    bool    `json:"renew"`    // whether holders renew the lease while working
	Asks     bool    `json:"asks"`     // whether holders check the lease before writing
	Database string  `json:"database"` // fencing mode: [Ignores], [Writes] or [Entry]
	Nodes    int     `json:"nodes"`    // number of nodes: 1, 3 or 5
	Down     []Down  `json:"down"`     // crashes, at most one per node
}

// A Down describes a node's crash and its optional restart with no data.
type Down struct {
	Node int     `json:"node"` // node number, starting at 1
	At   float64 `json:"at"`   // crash time, in seconds
	Back float64 `json:"back"` // restart time, in seconds; 0 means never
}

// Fencing modes for Settings.Database.
const (
	Ignores = "ignores" // never check fencing tokens
	Writes  = "writes"  // check the fencing token on writes only
	Entry   = "entry"   // also check and record the fencing token on the initial read
)

var databases = []string{Ignores, Writes, Entry}

// Default returns the scenario that the page shows when it loads.
func Default() Settings {
	return Settings{Work: 2.5, Lease: 3, Pause: 1.5, PauseFor: 2.5, Comes: 3.5, Database: Entry, Nodes: 3, Down: []Down{}}
}

// A dial is a numeric setting and its valid range.
type dial struct {
	name, label string
	is          *float64
	least, most float64
}

func (s *Settings) dials() []dial {
	all := []dial{
		{"lease", "lease duration", &s.Lease, 0.3, 10},
		{"pause", "start of A's pause", &s.Pause, 0, 15},
		{"pauseFor", "length of A's pause", &s.PauseFor, 0, 15},
		{"work", "work duration", &s.Work, 0.3, 15},
		{"comes", "B's arrival", &s.Comes, 0.1, 15},
	}
	for i := range s.Down {
		d := &s.Down[i]
		all = append(all, dial{fmt.Sprintf("down%d", d.Node), fmt.Sprintf("node %d crashes", d.Node), &d.At, 0.1, 30})
		if d.Back != 0 {
			all = append(all, dial{fmt.Sprintf("back%d", d.Node), fmt.Sprintf("node %d restarts", d.Node), &d.Back, d.At + 0.1, 30})
		}
	}
	return all
}

// A WrongError describes an invalid field in a query.
type WrongError struct {
	Field string `json:"field"` // name of the invalid field
	Want  string `json:"want"`  // description of the valid values
}

// Error returns the field's name and a description of its valid values.
func (e *WrongError) Error() string { return e.Field + ": want " + e.Want }

// right returns s with invalid settings clamped, reset or removed, and an error
// that describes the first one, if any.
func (s Settings) right() (Settings, *WrongError) {
	var wrong *WrongError
	refuse := func(field, format string, args ...any) {
		if wrong == nil {
			wrong = &WrongError{field, fmt.Sprintf(format, args...)}
		}
	}
	if !slices.Contains([]int{1, 3, 5}, s.Nodes) {
		refuse("nodes", "1, 3 or 5")
		s.Nodes = Default().Nodes
	}
	if !slices.Contains(databases, s.Database) {
		refuse("database", "ignores, writes or entry")
		s.Database = Default().Database
	}
	var down []Down
	for _, d := range s.Down {
		if d.Node < 1 || d.Node > s.Nodes || slices.ContainsFunc(down, func(o Down) bool { return o.Node == d.Node }) {
			refuse("down", "each node once, from 1 to %d", s.Nodes)
			continue
		}
		down = append(down, d)
	}
	s.Down = append([]Down{}, down...)
	for i := range s.dials() {
		d := s.dials()[i] // a restart's range depends on the corrected time of the crash
		near := math.Round(min(max(*d.is, d.least), d.most)*10) / 10
		if math.Abs(*d.is-near) > 1e-6 {
			refuse(d.name, "%g to %g s, in steps of 0.1", math.Round(d.least*10)/10, d.most)
		}
		*d.is = near
	}
	return s, wrong
}

// press applies a click on a node at the given time. The first click crashes
// the node, the second restarts it, and the third removes both events from the
// scenario. A time of 0 means one second after the crash or, if the node has
// not crashed, one second into the scenario.
func (s Settings) press(node int, at float64) Settings {
	i := slices.IndexFunc(s.Down, func(d Down) bool { return d.Node == node })
	if at == 0 {
		at = 1
		if i >= 0 {
			at += s.Down[i].At
		}
	}
	s.Down = slices.Clone(s.Down)
	switch {
	case i < 0:
		s.Down = append(s.Down, Down{Node: node, At: at})
	case s.Down[i].Back == 0 && at > s.Down[i].At:
		s.Down[i].Back = at
	default:
		s.Down = slices.Delete(s.Down, i, i+1)
	}
	return s
}

func seconds(s float64) time.Duration {
	return time.Duration(math.Round(s*10)) * 100 * time.Millisecond
}

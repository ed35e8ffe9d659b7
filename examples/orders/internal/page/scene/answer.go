package scene

import (
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A Question is a query from the page. One of its fields must be set.
type Question struct {
	Scene *Ask     `json:"scene,omitempty"` // simulates a lock scenario
	Keys  *Request `json:"keys,omitempty"`  // runs the idempotency demo
}

// An Answer is the result of a [Question]. Exactly one field is set.
type Answer struct {
	Scene *Scene      `json:"scene,omitempty"` // result of Question.Scene
	Keys  *Reply      `json:"keys,omitempty"`  // result of Question.Keys
	Wrong *WrongError `json:"wrong,omitempty"` // why the query was rejected
}

// An Ask requests a lock scenario. Its settings come from Link, Settings or
// [Default], in that order of precedence, and are then modified by Turn and
// Press.
type Ask struct {
	Link     string             `json:"link,omitempty"`     // settings encoded by [Settings.Link]
	Settings *Settings          `json:"settings,omitempty"` // used if Link is empty
	Turn     map[string]float64 `json:"turn,omitempty"`     // new values of settings, keyed by Handle.Name
	Press    *Press             `json:"press,omitempty"`    // optional click on a node
	Width    float64            `json:"width"`              // timeline width in pixels, clamped to 280-1600
	Span     float64            `json:"span,omitempty"`     // seconds to show, at most 60; 0 fits the scenario
	Strict   bool               `json:"strict,omitempty"`   // reject invalid settings instead of correcting them
}

// A Press is a click on a node's row in the timeline.
type Press struct {
	Node int     `json:"node"` // node number, starting at 1
	At   float64 `json:"at"`   // clicked time in seconds; 0 selects a default
}

// A Scene is a simulated scenario, ready for display.
type Scene struct {
	Settings  Settings `json:"settings"`            // settings after corrections
	Kind      Kind     `json:"kind"`                // classification of the outcome
	Headline  string   `json:"headline"`            // one-line summary of the outcome
	Why       string   `json:"why"`                 // explanation shown below the headline
	Picture   Picture  `json:"picture"`             // rendered timeline
	Link      string   `json:"link"`                // URL fragment that reproduces the scenario
	Script    string   `json:"script"`              // equivalent script for package sim
	Corrected string   `json:"corrected,omitempty"` // notice that an invalid setting was corrected
}

// Answer evaluates q. Simulations run under t.
func (q Question) Answer(t *testing.T) Answer {
	switch {
	case q.Scene != nil:
		return q.Scene.answer(t)
	case q.Keys != nil:
		return q.Keys.answer()
	}
	return Answer{Wrong: &WrongError{"question", "scene or keys"}}
}

func (a *Ask) answer(t *testing.T) Answer {
	s := Default()
	if a.Settings != nil {
		s = *a.Settings
	}
	var wrong *WrongError
	if a.Link != "" {
		s, wrong = fromLink(a.Link)
	}
	s.Down = slices.Clone(s.Down)
	for name, value := range a.Turn {
		s.setValue(name, value)
	}
	if a.Press != nil {
		s = s.press(a.Press.Node, a.Press.At)
	}
	s, off := s.right()
	if wrong == nil {
		wrong = off
	}
	if wrong != nil && a.Strict {
		return Answer{Wrong: wrong}
	}
	p, err := play(t, s)
	if err != nil {
		return Answer{Wrong: &WrongError{"scene", err.Error()}}
	}
	scene := &Scene{Settings: s, Picture: p.draw(min(max(a.Width, 280), 1600), min(max(a.Span, 0), 60)), Link: s.Link(), Script: s.Script()}
	scene.Kind, scene.Headline, scene.Why = p.sentence()
	if wrong != nil && a.Turn == nil {
		scene.Corrected = fmt.Sprintf("Corrected an invalid value for %s: expected %s.", wrong.Field, wrong.Want)
	}
	return Answer{Scene: scene}
}

// setValue sets the named slider to value, clamped to its range and rounded to
// a tenth. It ignores unknown names and NaN.
func (s *Settings) setValue(name string, value float64) {
	for _, d := range s.dials() {
		if d.name == name && !math.IsNaN(value) {
			*d.is = math.Round(min(max(value, d.least), d.most)*10) / 10
		}
	}
}

// Link encodes s as a URL fragment, without the leading #.
func (s Settings) Link() string {
	var parts []string
	add := func(name, value string) { parts = append(parts, name+"="+value) }
	for _, d := range s.dials()[:5] {
		add(d.name, strconv.FormatFloat(*d.is, 'g', -1, 64))
	}
	add("renew", strconv.FormatBool(s.Renew))
	add("asks", strconv.FormatBool(s.Asks))
	add("database", s.Database)
	add("nodes", strconv.Itoa(s.Nodes))
	for _, d := range s.Down {
		add("down", fmt.Sprintf("%d:%g:%g", d.Node, d.At, d.Back))
	}
	return strings.Join(parts, "&")
}

// fromLink parses the output of Settings.Link. Omitted settings keep their
// defaults, as do those that are NaN, infinite or huge.
func fromLink(link string) (Settings, *WrongError) {
	s := Default()
	values, err := url.ParseQuery(link)
	if err != nil {
		return s, &WrongError{"link", "a valid query string"}
	}
	var wrong *WrongError
	for name, all := range values {
		value := all[0]
		var err error
		switch name {
		case "renew":
			s.Renew, err = strconv.ParseBool(value)
		case "asks":
			s.Asks, err = strconv.ParseBool(value)
		case "database":
			s.Database = value
		case "nodes":
			s.Nodes, err = strconv.Atoi(value)
		case "down":
			for _, text := range all {
				var d Down
				_, scanErr := fmt.Sscanf(text, "%d:%g:%g", &d.Node, &d.At, &d.Back)
				if scanErr != nil || !isTime(d.At) || !isTime(d.Back) {
					err = strconv.ErrSyntax
					continue
				}
				s.Down = append(s.Down, d)
			}
		default:
			i := slices.IndexFunc(s.dials()[:5], func(d dial) bool { return d.name == name })
			if i < 0 {
				wrong = &WrongError{"link", "settings with known names"}
				continue
			}
			var f float64
			if f, err = strconv.ParseFloat(value, 64); err == nil && isTime(f) {
				*s.dials()[i].is = f
			} else {
				err = strconv.ErrSyntax
			}
		}
		if err != nil {
			wrong = &WrongError{name, "a value in the format that Copy link produces"}
		}
	}
	return s, wrong
}

// isTime reports whether a link's number of seconds is worth clamping to its
// range. It is false for NaN, infinities and magnitudes of a million or more.
func isTime(seconds float64) bool { return math.Abs(seconds) < 1e6 }

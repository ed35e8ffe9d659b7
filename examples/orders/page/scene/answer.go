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

// Question is what the page wants to know: a scene, or what a request gets.
type Question struct {
	Scene *Ask     `json:"scene,omitempty"`
	Keys  *Request `json:"keys,omitempty"`
}

// Answer has what was asked for, or what was wrong with the question.
type Answer struct {
	Scene *Scene      `json:"scene,omitempty"`
	Keys  *Reply      `json:"keys,omitempty"`
	Wrong *WrongError `json:"wrong,omitempty"`
}

// Ask asks for a scene: that of a link, if there is one, or of settings, after what the user
// has just done to them.
type Ask struct {
	Link     string             `json:"link,omitempty"`
	Settings *Settings          `json:"settings,omitempty"`
	Turn     map[string]float64 `json:"turn,omitempty"`  // handles, by name
	Press    *Press             `json:"press,omitempty"` // a node
	Width    float64            `json:"width"`
	Span     float64            `json:"span,omitempty"` // seconds that are shown; 0: as many as it takes
	Strict   bool               `json:"strict,omitempty"`
}

// Press is a press on a node at a moment.
type Press struct {
	Node int     `json:"node"`
	At   float64 `json:"at"`
}

// Scene is a scene as it is shown.
type Scene struct {
	Settings  Settings `json:"settings"`
	Kind      Kind     `json:"kind"`
	Headline  string   `json:"headline"`
	Why       string   `json:"why"`
	Picture   Picture  `json:"picture"`
	Link      string   `json:"link"`
	Script    string   `json:"script"`
	Corrected string   `json:"corrected,omitempty"` // what was out of range, and is no more
}

// Answer answers one question.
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
		scene.Corrected = fmt.Sprintf("%s was out of range: it takes %s.", wrong.Field, wrong.Want)
	}
	return Answer{Scene: scene}
}

// setValue sets one of the dials to about a value. The end of the pause is a handle too: it
// sets its length.
func (s *Settings) setValue(name string, value float64) {
	for _, d := range s.dials() {
		if d.name == name && !math.IsNaN(value) {
			*d.is = math.Round(min(max(value, d.least), d.most)*10) / 10
		}
	}
}

// Link is the settings as the part of an address after #.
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

// fromLink reads what Link has written; what it does not set is as by default.
func fromLink(link string) (Settings, *WrongError) {
	s := Default()
	values, err := url.ParseQuery(link)
	if err != nil {
		return s, &WrongError{"link", "a link as it was copied"}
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
				if _, err = fmt.Sscanf(text, "%d:%g:%g", &d.Node, &d.At, &d.Back); err == nil {
					s.Down = append(s.Down, d)
				}
			}
		default:
			i := slices.IndexFunc(s.dials()[:5], func(d dial) bool { return d.name == name })
			if i < 0 {
				wrong = &WrongError{"link", "settings that there are"}
				continue
			}
			var f float64
			if f, err = strconv.ParseFloat(value, 64); err == nil && !math.IsNaN(f) {
				*s.dials()[i].is = f
			}
		}
		if err != nil {
			wrong = &WrongError{name, "a value as in a link that was copied"}
		}
	}
	return s, wrong
}

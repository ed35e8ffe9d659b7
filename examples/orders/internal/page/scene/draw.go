package scene

import (
	"fmt"
	"math"
	"time"
)

// A Picture is a rendered timeline and the positions of its controls, in
// pixels.
type Picture struct {
	SVG       string    `json:"svg"`       // image markup
	Width     float64   `json:"width"`     // image width
	Height    float64   `json:"height"`    // image height
	Left      float64   `json:"left"`      // x coordinate of time zero
	PerSecond float64   `json:"perSecond"` // pixels per second
	Span      float64   `json:"span"`      // seconds shown
	Handles   []Handle  `json:"handles"`   // draggable controls
	Lanes     []Lane    `json:"lanes"`     // one row per node
	Groups    []float64 `json:"groups"`    // heights of the Redis and shop sections
}

// A Handle is a draggable control for one setting.
type Handle struct {
	Name  string  `json:"name"`  // name of the setting
	Label string  `json:"label"` // accessible name
	Says  string  `json:"says"`  // value as text for screen readers
	Value float64 `json:"value"` // current value, in seconds
	Least float64 `json:"least"` // minimum value
	Most  float64 `json:"most"`  // maximum value
	X     float64 `json:"x"`     // horizontal center, in pixels
	Y     float64 `json:"y"`     // vertical center, in pixels
	Class string  `json:"class"` // CSS class
}

// A Lane is a node's row in the timeline.
type Lane struct {
	Node int     `json:"node"` // node number, starting at 1
	Y    float64 `json:"y"`    // vertical center, in pixels
	Says string  `json:"says"` // node status for screen readers
}

const (
	gutter  = 34.0 // width reserved for row names
	margin  = 10.0
	laneH   = 18.0
	laneGap = 5.0
	barH    = 34.0
	apart   = 15.0 // minimum distance between handles
)

// A drawing holds the state for rendering a Picture.
type drawing struct {
	canvas
	*simulation
	pic Picture
	top float64 // y coordinate of the next element
}

// draw renders span seconds of the scenario at the given width. A span of 0
// fits the whole scenario.
func (p *simulation) draw(width, span float64) Picture { return p.drawn(width, span).pic }

func (p *simulation) drawn(width, span float64) *drawing {
	d := &drawing{simulation: p}
	d.canvas.width = width
	if span == 0 {
		span = p.span()
	}
	d.pic = Picture{Width: width, Left: gutter, Span: span, PerSecond: (width - gutter - margin) / span, Handles: []Handle{}}
	d.top = 26
	d.redis()
	redis := d.top
	d.shop()
	d.pic.Groups = []float64{redis - 26, d.top - redis}
	d.database()
	d.pic.Height = d.top
	d.spread()
	body := d.String()
	d.Reset()
	d.add(`<svg viewBox="0 0 %g %g" width="%g" height="%g" aria-hidden="true">`, width, d.top, width, d.top)
	d.add(`<defs><pattern id="stripes" width="7" height="7" patternUnits="userSpaceOnUse" patternTransform="rotate(45)"><path class="stripe" d="M0 0V7"/></pattern></defs>`)
	d.axis()
	d.WriteString(body + "</svg>")
	d.pic.SVG = d.String()
	return d
}

// span returns a round number of seconds, at most 60, that covers the scenario.
func (p *simulation) span() float64 {
	last := max(seconds(p.Lease), seconds(p.Pause)+seconds(p.PauseFor))
	for i := range p.processes {
		last = max(last, p.processes[i].end)
	}
	for _, d := range p.Down {
		last = max(last, seconds(d.At), seconds(d.Back))
	}
	for _, nice := range []float64{4, 6, 8, 10, 12, 15, 20, 25, 30, 40, 50} {
		if last.Seconds() <= nice*0.97 {
			return nice
		}
	}
	return 60
}

// x converts a time to an x coordinate.
func (d *drawing) x(at time.Duration) float64 {
	return d.pic.Left + min(at.Seconds(), d.pic.Span)*d.pic.PerSecond
}

func (d *drawing) right() float64 { return d.width - margin }

func (d *drawing) axis() {
	step := 1.0
	for _, s := range []float64{1, 2, 5, 10} {
		step = s
		if d.pic.PerSecond*s >= 38 {
			break
		}
	}
	for s := 0.0; s <= d.pic.Span+0.01; s += step {
		x := d.pic.Left + s*d.pic.PerSecond
		d.line("grid", x, 20, x, d.top-4)
		text := fmt.Sprintf("%g", s)
		if s == 0 {
			text = "0 s"
		}
		d.add(`<text class="tick" x="%.1f" y="12">%s</text>`, x, text)
	}
}

// group draws a section heading.
func (d *drawing) group(title, about string) {
	d.top += 16
	if !d.fit("title", 0, d.right(), d.top, false, title+": "+about) {
		d.text("title", 0, d.top, title)
	}
	d.top += 16
}

func (d *drawing) handle(name string, at float64, y float64, class string) {
	for _, dial := range d.Settings.dials() {
		if dial.name == name {
			d.pic.Handles = append(d.pic.Handles, Handle{
				Name: name, Label: dial.label, Says: spoken(*dial.is), Value: *dial.is, Least: math.Round(dial.least*10) / 10, Most: dial.most,
				X: d.x(time.Duration(at * float64(time.Second))), Y: y, Class: class,
			})
		}
	}
}

func spoken(s float64) string {
	if s == 1 {
		return "1 second"
	}
	return fmt.Sprintf("%g seconds", s)
}

// redis draws one row per node, showing which process holds the key there.
func (d *drawing) redis() {
	d.group("Redis", "lock holder on each node")
	first := d.top
	for n := range d.Nodes {
		y := d.top
		d.pic.Lanes = append(d.pic.Lanes, Lane{Node: n + 1, Y: y + laneH/2, Says: d.nodeSays(n + 1)})
		d.text("name", 4, y+laneH/2, fmt.Sprintf("n%d", n+1))
		d.box("free", d.pic.Left, y, d.right()-d.pic.Left, laneH, 3)
		quiet := d.away(n, y)
		for _, k := range d.kept {
			if k.Node != n || k.Until-k.From < 20*time.Millisecond {
				continue
			}
			who := d.processes[k.Client].name
			has := []string{who + " holds the lock", who}
			if d.Database != Ignores {
				has = append([]string{fmt.Sprintf("%s, fencing token %d", who, d.processes[k.Client].number)}, has...)
			}
			x, end := d.x(k.From), d.x(min(k.Until, d.deathOf(n, k.From)))
			if k.From >= quiet.from && k.From < quiet.until { // the node is quarantined, so its vote does not count
				d.box("uncounted "+who, x, y+1, end-x, laneH-2, 3)
				continue
			}
			d.box("key "+who, x, y, end-x, laneH, 3)
			d.fit("in", x+6, end-4, y+laneH/2, false, has...)
		}
		d.top += laneH + laneGap
	}
	d.top += 7
	// Draw the lease duration as a ruler that starts when A acquires the lock.
	a := d.processes[0].got
	if !d.processes[0].works() {
		a = 0
	}
	x, end := d.x(a), d.x(a+seconds(d.Lease))
	d.line("limit", end, first-4, end, d.top+7)
	d.line("measure", x, d.top+7, end, d.top+7)
	d.near("note", end, 14, d.top+7, x, d.right(), fmt.Sprintf("lease %g s", d.Lease), fmt.Sprintf("%g s", d.Lease))
	d.handle("lease", a.Seconds()+d.Lease, d.top+7, "lease")
	d.top += 20
}

// deathOf returns the time of the node's crash at or after from, or the maximum
// duration if there is none.
func (d *drawing) deathOf(node int, from time.Duration) time.Duration {
	for _, down := range d.Down {
		if at := seconds(down.At); down.Node == node+1 && at >= from {
			return at
		}
	}
	return math.MaxInt64
}

// away draws a node's downtime and quarantine, and returns the quarantine
// interval.
func (d *drawing) away(node int, y float64) (quiet span) {
	for _, down := range d.Down {
		if down.Node != node+1 {
			continue
		}
		x, end := d.x(seconds(down.At)), d.right()
		if down.Back != 0 {
			end = d.x(seconds(down.Back))
			quiet = span{seconds(down.Back), d.votesAgain(down)}
			votes := d.x(quiet.until)
			for _, k := range d.kept {
				if k.Node == node && k.From >= quiet.from && k.From < quiet.until && k.Until-k.From > 20*time.Millisecond {
					votes = min(votes, d.x(k.From))
				}
			}
			d.box("novote", end, y, d.x(quiet.until)-end, laneH, 3)
			d.fit("note", max(end, x+apart)+12, votes-4, y+laneH/2, false, "quarantined after restart", "quarantined", "no vote")
			d.handle(fmt.Sprintf("back%d", down.Node), down.Back, y+laneH/2, "death")
		}
		d.box("dead", x, y, end-x, laneH, 3)
		d.fit("note", x+12, end-10, y+laneH/2, false, "down")
		d.handle(fmt.Sprintf("down%d", down.Node), down.At, y+laneH/2, "death")
	}
	return quiet
}

// votesAgain returns the time when a restarted node counts toward the quorum
// again, using the same rule as package redlock. By then, every lock that the
// node lost has expired. Fencing tokens are based on timestamps, and the clock
// has also passed every fencing token that the node lost.
func (p *simulation) votesAgain(d Down) time.Duration {
	need := (seconds(p.Lease)*101/100 + time.Second - 1).Truncate(time.Second) + time.Second
	if p.Database != Ignores {
		need = max(need, 5*time.Second)
	}
	return seconds(d.Back) + need
}

func (p *simulation) nodeSays(node int) string {
	for _, d := range p.Down {
		switch {
		case d.Node != node:
		case d.Back == 0:
			return fmt.Sprintf("node %d crashes at %s", node, spoken(d.At))
		default:
			return fmt.Sprintf("node %d crashes at %s and restarts with no data at %s", node, spoken(d.At), spoken(d.Back))
		}
	}
	return fmt.Sprintf("node %d is healthy", node)
}

// shop draws the intervals in which A and B wait and work.
func (d *drawing) shop() {
	d.group("Shop", "running processes")
	spans, together := d.together()
	if a := &d.processes[0]; a.checked != 0 {
		answer := "check: lease valid"
		if a.told {
			answer = "check: lease expired"
		}
		x := d.x(a.checked)
		d.top += 12
		d.line("limit", x, d.top-8, x, d.top+4)
		d.near("note", x, 6, d.top-6, d.pic.Left, d.right(), answer, "check")
	}
	top := d.top + 4
	both := 2*barH + 10
	for _, s := range spans {
		d.box("both", d.x(s.from), top-6, max(d.x(s.until)-d.x(s.from), 3), both+12, 6)
	}
	for i := range d.processes {
		p := &d.processes[i]
		y := top + float64(i)*(barH+10)
		middle := y + barH/2
		d.text("name "+p.name, 8, middle, p.name)
		if p.got-p.asked > 50*time.Millisecond || !p.works() {
			x, end := d.x(p.asked), d.x(p.got)
			d.line("waits", x+8, middle, end, middle)
			if !p.works() {
				d.fit("over", x+14, end-4, middle, true, "waits, then times out", "timeout")
			} else {
				d.fit("over", x+14, end-4, middle, true, "waits for the lock", "waits")
			}
		}
		if p.works() {
			d.works(i, y)
		}
		if i == 1 {
			d.near("note", d.x(seconds(d.Comes)), 14, middle, d.pic.Left, d.x(seconds(d.Comes)), fmt.Sprintf("arrives at %g s", d.Comes), "arrives")
			d.handle("comes", d.Comes, middle, "B")
		}
	}
	d.top = top + both + 8
	if len(spans) > 0 {
		d.around("alarm", d.x(spans[0].from), d.x(spans[len(spans)-1].until), d.top+10, "both run for "+formatSeconds(together))
	}
	d.top += 22
}

// around draws text centered between x and end, shifted to stay inside the
// picture.
func (d *drawing) around(class string, x, end, y float64, text string) {
	w := widthOf(text)
	at := min(max((x+end-w)/2, d.pic.Left), d.right()-w)
	d.text(class, at, y, text)
}

// works draws the work bar of process i, including the pause for process A.
func (d *drawing) works(i int, y float64) {
	p := &d.processes[i]
	part := func(from, until time.Duration, texts ...string) {
		if until <= from {
			return
		}
		x, end := d.x(from), d.x(until)
		d.box("work "+p.name, x, y, end-x, barH, 4)
		d.fit("in", x+10, end-12, y+barH/2, true, texts...)
	}
	pause, on := seconds(d.Pause), seconds(d.Pause)+seconds(d.PauseFor)
	if i == 1 {
		part(p.got, p.end, "runs")
		return
	}
	x, end := d.x(pause), d.x(on)
	switch {
	case d.PauseFor == 0 && pause < p.end:
		d.box("work "+p.name, d.x(p.got), y, d.x(p.end)-d.x(p.got), barH, 4)
		works := d.fit("in", d.x(p.got)+10, x-12, y+barH/2, true, "runs")
		if !d.fit("in", x+14, d.x(p.end)-14, y+barH/2, false, "drag to pause A", "drag to pause") && !works {
			d.fit("in", x+14, d.x(p.end)-14, y+barH/2, true, "runs")
		}
	case on <= p.got || pause >= p.end:
		part(p.got, p.end, "runs")
	default:
		part(p.got, pause, "runs")
		part(on, p.end, "resumes", "runs")
	}
	if d.PauseFor > 0 {
		d.box("paused", x, y+3, end-x, barH-6, 4)
		d.fit("note", x+12, end-12, y+barH/2, true, fmt.Sprintf("paused for %g s", d.PauseFor), fmt.Sprintf("paused %g s", d.PauseFor), "paused")
		d.handle("pause", d.Pause, y+barH/2, "A")
	}
	d.handle("pauseFor", d.Pause+d.PauseFor, y+barH/2, "A")
	d.handle("work", p.end.Seconds(), y+barH/2, "A")
}

// spread separates overlapping handles so that each can be dragged.
func (d *drawing) spread() {
	for i := range d.pic.Handles {
		for j := range i {
			if a, b := &d.pic.Handles[j], &d.pic.Handles[i]; a.Y == b.Y && math.Abs(b.X-a.X) < apart {
				b.X = a.X + apart
			}
		}
	}
}

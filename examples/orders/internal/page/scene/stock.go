package scene

import (
	"fmt"
	"math"
	"time"
)

// database draws the stock level over time and the reads and writes of A and B.
func (d *drawing) database() {
	d.group("Database", "stock level")
	y := d.top
	from := time.Duration(0)
	for from < math.MaxInt64 {
		until := d.nextChange(from)
		x, end := d.x(from), d.right()
		if until < math.MaxInt64 {
			end = d.x(until)
		}
		d.box("stock", x, y, end-x-1.5, laneH+4, 3)
		is, be := d.stock(from), pieces-d.sold(from)
		if is == be {
			d.fit("note", x+8, end-6, y+laneH/2+2, false, fmt.Sprintf("%d in stock", is), fmt.Sprint(is))
		} else {
			d.fit("alarm", x+8, end-6, y+laneH/2+2, false, fmt.Sprintf("%d in stock, should be %d", is, be), fmt.Sprintf("%d, not %d", is, be), fmt.Sprintf("%d!", is))
		}
		from = until
	}
	d.top += laneH + 14
	for i := range d.processes {
		if p := &d.processes[i]; p.works() {
			d.drawAccesses(p, d.top+8)
		} else {
			d.text("name "+p.name, 8, d.top+8, p.name)
			d.text("note", d.pic.Left, d.top+8, "writes nothing")
		}
		d.top += 24
	}
	d.top += 4
}

// nextChange returns the time of the next accepted write, or the maximum
// duration if there is none.
func (p *simulation) nextChange(after time.Duration) time.Duration {
	next := time.Duration(math.MaxInt64)
	for i := range p.processes {
		if w := &p.processes[i]; w.sold() && w.end > after {
			next = min(next, w.end)
		}
	}
	return next
}

// drawAccesses draws the read and write of p. Each process has its own row so that
// their labels cannot overlap.
func (d *drawing) drawAccesses(p *process, y float64) {
	d.text("name "+p.name, 8, y, p.name)
	x, end := d.x(p.got), d.x(p.end)
	d.add(`<circle class="read %s" cx="%.1f" cy="%.1f" r="4"/>`, p.name, x, y)

	var last []string
	class := "note"
	switch {
	case p.told:
		d.add(`<path class="stop" d="M%.1f %.1fh8"/>`, end-4, y)
		last = []string{"lease lost, writes nothing", "writes nothing"}
	case p.refused:
		class = "no"
		d.add(`<path class="no" d="M%.1f %.1fl8 8m0 -8l-8 8"/>`, end-4, y-4)
		last = []string{
			fmt.Sprintf("writes %d, fencing token %d: rejected", p.read-1, p.number), fmt.Sprintf("writes %d: rejected", p.read-1), "rejected",
		}
	default:
		d.add(`<circle class="write %s" cx="%.1f" cy="%.1f" r="5"/>`, p.name, end, y)
		last = []string{fmt.Sprintf("writes %d", p.read-1)}
		if d.Database != Ignores {
			last = append([]string{fmt.Sprintf("writes %d, fencing token %d", p.read-1, p.number)}, last...)
		}
	}
	read := []string{fmt.Sprintf("reads %d", p.read)}
	if d.Database == Entry {
		read = append([]string{fmt.Sprintf("reads %d, fencing token %d", p.read, p.number)}, read...)
	}
	// Place the write label first, because it matters more than the read label.
	texts := len(d.labels)
	before := end - 4
	if d.near(class, end, 10, y, x+14, d.right(), last...) && d.labels[texts].left < end {
		before = d.labels[texts].left - 6
	}
	texts = len(d.labels)
	if d.fit("quiet", x+10, before-8, y, false, read...) {
		x = d.labels[texts].right
	}
	if before > x+8 {
		d.line("deal "+p.name, x+4, y, before, y)
	}
}

package local

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
)

// A Run summarizes one batch of requests sent from the demo page.
type Run struct {
	Title string `json:"title"` // human-readable description of the batch
	Paths []Path `json:"paths"` // requests grouped by outcome

	id string // X-Request-Id of the batch's requests
}

// A Path lists a request's outcome at each layer, up to the layer that
// responded.
type Path struct {
	Times  int      `json:"times"`  // number of requests that took this path
	Layers []string `json:"layers"` // outcomes in order: guard, key, lock, fence, database
	Status string   `json:"status"` // HTTP status code
}

// begin adds a run for o and returns its ID.
func (d *demo) begin(o Orders) (id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := "no key"
	if o.Key != "" {
		key = "key " + o.Key
	}
	title := fmt.Sprintf("%s, %s, quantity %d", o.User, key, o.Quantity)
	if o.Times > 1 {
		title += fmt.Sprintf(", %d at once", o.Times)
	}
	id = rand.Text()
	d.runs = slices.Insert(d.runs, 0, &Run{Title: title, Paths: []Path{}, id: id})
	d.runs = d.runs[:min(len(d.runs), mostRuns)]
	return id
}

// heard adds a logged order request to the run that sent it, if any. It copies
// the run, because other goroutines may still be reading earlier snapshots.
func (d *demo) heard(line Line) {
	if line["msg"] != "request" || line["route"] != "POST /orders" {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	n := slices.IndexFunc(d.runs, func(r *Run) bool { return line["request"] == r.id })
	if n < 0 {
		return
	}
	p := pathOf(line)
	run := *d.runs[n]
	run.Paths = slices.Clone(run.Paths)
	i := slices.IndexFunc(run.Paths, func(o Path) bool { return o.Status == p.Status && slices.Equal(o.Layers, p.Layers) })
	if i < 0 {
		run.Paths = append(run.Paths, p)
	} else {
		run.Paths[i].Times++
	}
	d.runs[n] = &run
}

// pathOf derives a request's Path from its log line.
func pathOf(line Line) Path {
	text := func(name string) string {
		if line[name] == nil {
			return ""
		}
		return fmt.Sprint(line[name])
	}
	problem, key := text("problem"), text("idempotency")
	guard := "skipped"
	if line["keyless"] == true {
		guard = "admitted"
	}
	said := func(layers ...string) Path { return Path{1, layers, text("status")} }
	switch {
	case problem == "submitted-twice":
		return said("second click")
	case problem == "bad-order":
		return said("invalid order")
	case key == "replay":
		return said(guard, "replayed")
	case problem == "mismatch":
		return said(guard, "body mismatch")
	case key == "" && text("lock") == "" && text("unlocked") == "" && problem != "":
		return said(guard, strings.ReplaceAll(problem, "-", " "))
	}
	layers := []string{guard, "new"}
	if text("attempt") == "0" { // the idempotency store was unavailable
		layers = []string{guard, "unavailable"}
	}
	switch {
	case text("unlocked") != "":
		layers = append(layers, "unavailable", "none")
	case text("fence") == "":
		return said(append(layers, "busy")...)
	default:
		fence := "current"
		if text("stale") != "" {
			fence = "stale, retried"
		}
		layers = append(layers, "acquired", fence)
	}
	switch placed := text("placed"); placed {
	case "created":
		layers = append(layers, "new order")
	case "duplicate":
		layers = append(layers, "duplicate")
	default:
		layers = append(layers, strings.ReplaceAll(problem, "-", " "))
	}
	return said(layers...)
}

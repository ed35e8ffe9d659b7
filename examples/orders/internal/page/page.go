// Package page renders the interactive demo page that explains why a lock is
// not enough. The page can be served over HTTP or written as a standalone file.
package page

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"html/template"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page/scene"
)

//go:embed index.html page.css *.js layers.json
var files embed.FS

var scripts = []string{"ask.js", "timeline.js", "keys.js"}

// widths lists the pixel widths of the prerendered timelines for a desktop, a
// tablet and a phone. They are shown until the scripts run.
var widths = []float64{792, 736, 328}

// An Asker evaluates queries from the page.
type Asker interface {
	// Ask takes a JSON-encoded [scene.Question] and returns a JSON-encoded
	// [scene.Answer].
	Ask(question []byte) (answer []byte, err error)
}

type still struct {
	Width float64
	SVG   template.HTML
}

type script struct {
	Name string
	Text template.JS
}

// content is the template data for index.html.
type content struct {
	Charset  string
	Single   bool
	Live     bool
	Stories  []scene.Story
	First    *scene.Scene
	Keys     *scene.Reply
	Pictures []still

	Layers      []Row
	Experiments []string

	CSS     template.CSS
	Scripts []script
	Exec    template.JS   // the Go distribution's wasm_exec.js
	Library template.HTML // compressed and escaped WebAssembly binary
}

// fill renders the page with the default scenario.
func fill(a Asker, c content) ([]byte, error) {
	page, err := template.ParseFS(files, "index.html")
	if err != nil {
		return nil, err
	}
	c.Stories = scene.Stories()
	for _, width := range widths {
		answer, err := put(a, scene.Question{Scene: &scene.Ask{Width: width}})
		if err != nil {
			return nil, err
		}
		if c.First == nil {
			c.First = answer.Scene
		}
		c.Pictures = append(c.Pictures, still{width, template.HTML(answer.Scene.Picture.SVG)})
	}
	first := scene.FirstRequests()
	answer, err := put(a, scene.Question{Keys: &first})
	if err != nil {
		return nil, err
	}
	c.Keys = answer.Keys
	layers, err := files.ReadFile("layers.json")
	if err != nil {
		return nil, err
	}
	if c.Layers, c.Experiments, err = Rows(layers); err != nil {
		return nil, err
	}
	names := scripts
	if c.Live {
		names = append(names[:len(names):len(names)], "live.js")
	}
	for _, name := range names {
		text, err := files.ReadFile(name)
		if err != nil {
			return nil, err
		}
		c.Scripts = append(c.Scripts, script{name, template.JS(text)})
	}
	css, err := files.ReadFile("page.css")
	if err != nil {
		return nil, err
	}
	c.CSS = template.CSS(css)
	var b bytes.Buffer
	err = page.Execute(&b, c)
	return b.Bytes(), err
}

// put sends q to a and decodes the result. A rejected query is returned as an
// error.
func put(a Asker, q scene.Question) (answer scene.Answer, err error) {
	question, err := json.Marshal(q)
	if err != nil {
		return answer, err
	}
	text, err := a.Ask(question)
	if err != nil {
		return answer, err
	}
	if err := json.Unmarshal(text, &answer); err != nil {
		return answer, err
	}
	if answer.Wrong != nil {
		return answer, fmt.Errorf("page: query %s: %w", question, answer.Wrong)
	}
	return answer, nil
}

package page_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page"
	"github.com/quorumlock/quorumlock/examples/orders/internal/page/scene"
)

// single builds the standalone page in singleDir once and returns its path.
var single = sync.OnceValues(func() (file string, err error) {
	if singleDir, err = os.MkdirTemp("", "orders-page"); err != nil {
		return "", err
	}
	file = filepath.Join(singleDir, "explain.html")
	return file, page.Write(file)
})

var singleDir string

func singleFile(t *testing.T) string {
	t.Helper()
	file, err := single()
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// until waits for a JavaScript expression to become truthy.
func (b *window) until(condition string) {
	b.t.Helper()
	run(b, chromedp.Evaluate[bool](`new Promise(done => { const look = () => (`+condition+`) ? done(true) : setTimeout(look, 20); look(); })`, chromedp.EvalAwaitPromise))
}

func (b *window) text(id string) string {
	b.t.Helper()
	return run(b, chromedp.Evaluate[string](`document.getElementById('`+id+`').textContent`))
}

// at scrolls a handle into view and returns the viewport coordinates of its
// center.
func (b *window) at(handle string) (x, y float64) {
	b.t.Helper()
	at := run(b, chromedp.Evaluate[[]float64](`(() => {
		const grip = document.querySelector('[data-name=`+handle+`]');
		grip.scrollIntoView({block: 'center'});
		const box = grip.getBoundingClientRect();
		return [box.x + box.width / 2, box.y + box.height / 2];
	})()`))
	return at[0], at[1]
}

func (b *window) value(handle string) float64 {
	b.t.Helper()
	return run(b, chromedp.Evaluate[float64](`Number(document.querySelector('[data-name=`+handle+`]').getAttribute('aria-valuenow'))`))
}

// agrees checks that the page's headline matches the one that the native
// library computes for the same settings.
func (b *window) agrees(a page.Asker) {
	b.t.Helper()
	link := run(b, chromedp.Evaluate[string](`document.getElementById('picture').dataset.link`))
	answer, err := page.Put(a, scene.Question{Scene: &scene.Ask{Link: link, Width: 500}})
	if err != nil {
		b.t.Fatal(err)
	}
	if got := b.text("headline"); got != answer.Scene.Headline {
		b.t.Errorf("headline = %q, want %q for %s", got, answer.Scene.Headline, link)
	}
}

const idle = `document.getElementById('picture').dataset.idle === 'true'`

// The standalone file must work offline with mouse, touch and keyboard input.
func TestSingleFile(t *testing.T) {
	b := browser(t)
	file := singleFile(t)
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	// The file has about 4 MB, depending on the Go version. Uncompressed, it has several times as much.
	if info.Size() >= 6e6 {
		t.Errorf("got %d bytes, want less than 6 MB", info.Size())
	}
	native := &page.Child{}
	defer native.Close()
	tab := open(t, b, "file://"+file, 1280, "light")

	// Mouse: shorten A's pause.
	x, y := tab.at("pauseFor")
	tab.do(chromedp.DragAndDropXY(x, y, x-180, y, 12))
	tab.until(idle)
	if v := tab.value("pauseFor"); v > 1 {
		t.Errorf("the pause was dragged to %v s", v)
	}
	tab.agrees(native)

	// Keyboard: the dragged handle must still have focus.
	before := tab.value("pauseFor")
	tab.do(chromedp.KeyEvent(kb.ArrowRight), chromedp.KeyEvent(kb.ArrowRight, chromedp.KeyModifiers(chromedp.ModifierShift)))
	tab.until(idle)
	if v := tab.value("pauseFor"); v < before+1.05 || v > before+1.15 {
		t.Errorf("two key presses changed the pause from %v s to %v s, want 1.1 s more", before, v)
	}
	tab.agrees(native)

	// The first click crashes the node, and the second restarts it.
	for _, second := range []float64{1, 2} {
		at := run(tab, chromedp.Evaluate[[]float64](fmt.Sprintf(`(() => {
			const box = document.querySelector('[data-node="2"]').getBoundingClientRect(), grid = document.querySelectorAll('#picture .grid')[%v];
			return [grid.getBoundingClientRect().x, box.y + box.height / 2];
		})()`, second)))
		tab.do(chromedp.MouseClickXY(at[0]+1, at[1]))
		tab.until(idle)
	}
	if link := run(tab, chromedp.Evaluate[string](`document.getElementById('picture').dataset.link`)); !strings.Contains(link, "down=2:1:2") {
		t.Errorf("after two presses on node 2: %s", link)
	}

	// Each preset must produce its expected outcome.
	for i, story := range scene.Stories() {
		run(tab, chromedp.Evaluate[bool](fmt.Sprintf(`document.querySelectorAll('.stories button')[%d].click() || true`, i)))
		tab.until(idle)
		if kind := run(tab, chromedp.Evaluate[string](`document.getElementById('headline').dataset.kind`)); kind != string(story.Comes) {
			t.Errorf("%s: unexpected outcome %s", story.Title, kind)
		}
	}

	// Add a request to the four initial ones.
	tab.until(`document.querySelectorAll('#exchanges tr').length === 4 && !document.getElementById('send').hidden`)
	tab.do(chromedp.Click(chromedp.CSS("#send .main")))
	tab.until(`document.querySelectorAll('#exchanges tr').length === 5`)
	if got := tab.text("exchanges"); strings.Count(got, "REPLAY") != 2 || strings.Count(got, "MISMATCH") != 1 {
		t.Errorf("the requests got %s", got)
	}

	// Exceeding the step limit keeps the existing rows. Choosing another
	// initial state resets them.
	run(tab, chromedp.Evaluate[bool](`(() => {
		for (let n = 0; n < 30; n++) document.querySelector('[data-later="15"]').click();
		return true;
	})()`))
	tab.until(`document.getElementById('exchanges').textContent.includes('to reset')`)
	if n := run(tab, chromedp.Evaluate[int](`document.querySelectorAll('#exchanges tr').length`)); n < 50 || n > 61 {
		t.Errorf("got %d rows, want 50 to 61", n)
	}
	run(tab, chromedp.Evaluate[bool](`(() => {
		const there = document.querySelector('[name=there]');
		there.value = 'running';
		return there.dispatchEvent(new Event('change'));
	})()`))
	tab.until(`document.querySelectorAll('#exchanges tr').length === 2`)

	took := run(tab, chromedp.Evaluate[[]float64](`window.took`))
	slices.Sort(took)
	t.Logf("%d scenarios: median %.0f ms, slowest %.0f ms", len(took), took[len(took)/2], took[len(took)-1])
	t.Logf("CPU time per scenario: %v", tab.cpuTime(100))
	if n := run(tab, chromedp.Evaluate[int](`performance.getEntriesByType('resource').length`)); n != 0 {
		t.Errorf("page made %d network requests, want 0", n)
	}
	if said := tab.console(); said != "" {
		t.Errorf("unexpected console output: %s", said)
	}

	phone := open(t, b, "file://"+file, 360, "dark")
	before = phone.value("comes")
	x, y = phone.at("comes")
	touch := func(kind input.DispatchTouchEventType, points ...*input.TouchPoint) chromedp.Action[chromedp.Void] {
		return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
			_, err := cdp.Call(ctx, t, input.DispatchTouchEvent, input.DispatchTouchEventParams{Type: kind, TouchPoints: append([]*input.TouchPoint{}, points...)})
			return err
		})
	}
	phone.do(touch(input.DispatchTouchEventTypeTouchStart, &input.TouchPoint{X: x, Y: y}))
	for i := range 5 {
		phone.do(touch(input.DispatchTouchEventTypeTouchMove, &input.TouchPoint{X: x + 10*float64(i+1), Y: y}))
	}
	phone.do(touch(input.DispatchTouchEventTypeTouchEnd))
	phone.until(idle)
	if v := phone.value("comes"); v < before+1 {
		t.Errorf("touch drag moved B's arrival from %v s to %v s, want at least 1 s later", before, v)
	}
	phone.agrees(native)
	if said := phone.console(); said != "" {
		t.Errorf("unexpected console output on the phone: %s", said)
	}
}

// cpuTime returns the average CPU time to compute and render a scenario.
// Unlike wall time, it does not depend on the machine's load.
func (b *window) cpuTime(scenes int) time.Duration {
	b.t.Helper()
	spent := func(ctx context.Context, t *chromedp.Target) (time.Duration, error) {
		if _, err := cdp.Call(ctx, t, performance.Enable, performance.EnableParams{TimeDomain: performance.EnableTimeDomainThreadTicks}); err != nil {
			return 0, err
		}
		all, err := cdp.Call(ctx, t, performance.GetMetrics, cdp.Empty{})
		for _, m := range all.Metrics {
			if m.Name == "TaskDuration" {
				return time.Duration(m.Value * float64(time.Second)), err
			}
		}
		return 0, err
	}
	before := run(b, spent)
	run(b, chromedp.Evaluate[bool](fmt.Sprintf(`(async () => {
		const grip = document.querySelector('[data-name=comes]');
		for (let n = 0; n < %d; n++) {
			grip.dispatchEvent(new KeyboardEvent('keydown', {key: n %% 40 < 20 ? 'ArrowRight' : 'ArrowLeft', bubbles: true}));
			do await new Promise(requestAnimationFrame); while (!(%s));
		}
		return true;
	})()`, scenes, idle), chromedp.EvalAwaitPromise))
	return (run(b, spent) - before) / time.Duration(scenes)
}

// fits checks that neither the page nor any part of it scrolls horizontally. It
// does not use innerWidth, which on a phone grows with the content.
func (b *window) fits(width int64) {
	b.t.Helper()
	wide := run(b, chromedp.Evaluate[[]string](fmt.Sprintf(`[...document.querySelectorAll('*')]
		.filter(e => e === document.documentElement ? e.scrollWidth > %d
			: /auto|scroll/.test(getComputedStyle(e).overflowX) && e.scrollWidth > e.clientWidth)
		.map(e => (e.id || e.className || e.localName) + ': ' + e.scrollWidth + ' px')`, width)))
	if len(wide) > 0 {
		b.t.Errorf("width %d: horizontal scrolling in %q", width, wide)
	}
}

// Every control must have an accessible name, and the page must not scroll
// horizontally.
func TestPageIsAccessibleAndFitsViewport(t *testing.T) {
	url, b := served(t, false), browser(t)
	for _, width := range []int64{360, 390, 800, 1280} {
		tab := open(t, b, url+"/#down=2:1:2&nodes=5", width, "light")
		tab.until(idle + ` && document.querySelector('[data-name=back2]')`)
		tab.fits(width)
		tree := run(tab, func(ctx context.Context, t *chromedp.Target) (accessibility.GetFullAXTreeResult, error) {
			return cdp.Call(ctx, t, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
		})
		found := map[string]int{}
		for _, n := range tree.Nodes {
			if n.Ignored || n.Role == nil {
				continue
			}
			role := strings.Trim(string(n.Role.Value), `"`)
			if !slices.Contains([]string{"slider", "button", "checkbox", "radio", "combobox", "link"}, role) {
				continue
			}
			found[role]++
			if n.Name == nil || len(n.Name.Value) < 3 {
				t.Errorf("a %s has no name", role)
			}
		}
		if found["slider"] != 7 || found["checkbox"] != 2 || found["radio"] != 6 || found["combobox"] != 3 {
			t.Errorf("width %d: unexpected control counts %v", width, found)
		}
	}
}

// The drill request fails because no shop is running.
func TestPageShowsDrillError(t *testing.T) {
	tab := open(t, browser(t), served(t, true), 1280, "light")
	tab.do(chromedp.Click(chromedp.CSS("[data-without=key]")))
	tab.until(`document.getElementById('layers').innerText.includes('404 page not found')`)
	if dir := os.Getenv("PAGE_PICTURES"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "failed.png"), run(tab, chromedp.FullScreenshot(100)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWasmAndNativeResultsMatch(t *testing.T) {
	tab := open(t, browser(t), "file://"+singleFile(t), 800, "light")
	native := &page.Child{}
	defer native.Close()
	r := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		q := scene.Question{Scene: &scene.Ask{Width: 300 + 900*r.Float64(), Turn: map[string]float64{
			"work": 10 * r.Float64(), "lease": 10 * r.Float64(), "pause": 10 * r.Float64(), "pauseFor": 10 * r.Float64(), "comes": 10 * r.Float64(),
		}}}
		if r.IntN(3) == 0 {
			q.Scene.Press = &scene.Press{Node: 1 + r.IntN(3), At: 5 * r.Float64()}
		}
		if r.IntN(5) == 0 {
			requests := scene.FirstRequests()
			q = scene.Question{Keys: &requests}
		}
		question, err := json.Marshal(q)
		if err != nil {
			t.Fatal(err)
		}
		want, err := native.Ask(question)
		if err != nil {
			t.Fatal(err)
		}
		got := run(tab, chromedp.Evaluate[string](fmt.Sprintf(`new Promise(done => askLibrary(%q, done))`, question), chromedp.EvalAwaitPromise))
		if got != string(bytes.TrimSpace(want)) {
			t.Errorf("%s\nwasm: %s\nnative: %s", question, got, want)
		}
	}
}

func TestWrapEscapesUnsafeBytes(t *testing.T) {
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	wrapped := page.Wrap(all)
	if bytes.ContainsAny(wrapped, "\x00\r<") || len(wrapped) != 260 {
		t.Errorf("%q", wrapped)
	}
}

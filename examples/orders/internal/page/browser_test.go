package page_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page"
	"github.com/quorumlock/quorumlock/examples/orders/internal/page/scene"
	"github.com/quorumlock/quorumlock/examples/orders/internal/serve"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// TestMain also lets the test binary run as "orders scene" and "orders serve".
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) == 2 && os.Args[1] == "scene":
		scene.ServeLines(os.Stdin, os.Stdout)
		return
	case len(os.Args) > 2 && os.Args[1] == "serve":
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		s, err := serve.Parse(os.Args[2:], nil)
		if err == nil {
			err = serve.Run(ctx, s, serve.Hooks{})
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	status := m.Run()
	os.RemoveAll(singleDir)
	os.Exit(status)
}

// hang is the timeout for each browser action.
const hang = time.Minute

// browser starts a Chromium that can reach only 127.0.0.1.
func browser(t *testing.T) context.Context {
	t.Helper()
	program := proc.RequireProgram(t, "chromium")
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.NoSandbox,
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"), chromedp.WSURLReadTimeout(hang))
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil { // tie the browser's lifetime to this context rather than a tab's
		t.Fatal(err)
	}
	return ctx
}

// A window is an open browser tab with a fixed size and color scheme.
type window struct {
	t   *testing.T
	ctx context.Context

	mu   sync.Mutex // guards said
	said []string   // console messages
}

func open(t *testing.T, browser context.Context, url string, width int64, scheme string) *window {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser)
	t.Cleanup(cancel)
	b := &window{t: t, ctx: ctx}
	messages := chromedp.Console(ctx)
	go func() { // ends with the tab
		for m, err := range messages {
			if err != nil {
				return
			}
			b.mu.Lock()
			b.said = append(b.said, m.String()+" "+m.URL)
			b.mu.Unlock()
		}
	}()
	looks := func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
		})
		return err
	}
	size := chromedp.EmulateViewport(width, 900)
	if width < 500 {
		size = chromedp.EmulateViewport(width, 780, chromedp.EmulateMobile, chromedp.EmulateTouch)
	}
	b.do(size, chromedp.Func(looks), chromedp.Navigate(url), chromedp.WaitVisible(chromedp.CSS("#switches")))
	return b
}

func (b *window) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	run(b, chromedp.Steps(steps...))
}

// run performs an action in the tab and fails the test on error.
func run[T any](b *window, a chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, hang)
	defer cancel()
	v, err := chromedp.Run(ctx, a)
	if err != nil {
		ctx, cancel := context.WithTimeout(b.ctx, hang)
		defer cancel()
		text, _ := chromedp.Run(ctx, chromedp.Evaluate[string](`document.querySelector('main').innerText`))
		b.t.Fatalf("%v; console: %q; page text:\n%s", err, b.console(), text)
	}
	return v
}

func (b *window) console() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(b.said, "\n")
}

// served serves the page without a running shop and returns its URL.
func served(t *testing.T, live bool) string {
	t.Helper()
	child := &page.Child{}
	t.Cleanup(child.Close)
	handler, err := page.Handler(child, live)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

// TestLooks saves screenshots for manual review, at three widths in light and
// dark mode, and demo.png for the docs directory.
func TestLooks(t *testing.T) {
	dir := os.Getenv("PAGE_PICTURES")
	if dir == "" {
		t.Skip("set PAGE_PICTURES to a directory to save screenshots")
	}
	url, b := served(t, false)+os.Getenv("PAGE_LINK"), browser(t) // such as /#asks=true
	for _, width := range []int64{360, 800, 1280} {
		for _, scheme := range []string{"light", "dark"} {
			tab := open(t, b, url, width, scheme)
			png := run(tab, chromedp.FullScreenshot(100))
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%d-%s.png", width, scheme)), png, 0o644); err != nil {
				t.Fatal(err)
			}
			if said := tab.console(); said != "" {
				t.Errorf("unexpected console output: %s", said)
			}
		}
	}
	tab := open(t, b, url, 1184, "light")
	run(tab, chromedp.Evaluate[bool](`(() => {
		for (const e of document.querySelectorAll('header, #switches, #take, section:not(#lock)')) e.style.display = 'none';
		document.body.style.padding = '24px 32px';
		document.getElementById('lock').style.margin = 0;
		return true;
	})()`))
	tab.do(chromedp.EmulateViewport(1184, run(tab, chromedp.Evaluate[int64](`document.body.offsetHeight`))))
	if err := os.WriteFile(filepath.Join(dir, "demo.png"), run(tab, chromedp.FullScreenshot(100)), 0o644); err != nil {
		t.Fatal(err)
	}
}

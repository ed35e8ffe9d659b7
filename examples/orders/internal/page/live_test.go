package page_test

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// shop starts the shop and its dependencies and returns its URL.
func shop(t *testing.T) string {
	t.Helper()
	pgproc.Require(t)
	ctx, stop := context.WithCancel(context.Background())
	out, in := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := local.Up(ctx, "", "127.0.0.1:0", in)
		in.CloseWithError(io.EOF)
		ended <- err
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if url := regexp.MustCompile(`Open (http://\S+)`).FindStringSubmatch(lines.Text()); url != nil {
			go io.Copy(io.Discard, out) // exits when the shop stops
			return url[1]
		}
	}
	t.Fatal("startup output contains no URL")
	return ""
}

// 100 identical requests must create one order, and the page must show killed
// nodes and restarted instances.
func TestLiveDemo(t *testing.T) {
	b := browser(t)
	url := shop(t)
	tab := open(t, b, url, 1280, "light")
	press := func(selector string) {
		t.Helper()
		tab.until(`document.querySelector('` + selector + `') && !document.querySelector('` + selector + `').disabled`)
		tab.do(chromedp.Click(chromedp.CSS(selector)))
	}
	const done = `!document.querySelector('#live button:disabled')`
	tab.until(`document.querySelector('#counts').textContent.startsWith('0 orders, 100 items left')`)
	press("[data-order=new]")
	tab.until(done)
	// An order from another client must not appear under the last click.
	other, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url+"/orders", strings.NewReader(`{"productId":7,"quantity":1}`))
	if err != nil {
		t.Fatal(err)
	}
	other.Header = http.Header{"X-User": {"u1"}, "Idempotency-Key": {"other"}, "Content-Type": {"application/json"}}
	res, err := http.DefaultClient.Do(other)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	press("[data-order=hundred]")
	tab.until(done + ` && document.querySelector('#runs').textContent.includes('100 at once')`)
	// All 101 requests must be listed, regardless of which layer responded.
	const listed = `[...document.querySelectorAll('#runs tbody tr:not(.apart) td:first-child')].reduce((n, cell) => n + (parseInt(cell.textContent) || 1), 0)`
	tab.until(listed + ` >= 101`)
	tab.until(`document.querySelector('#counts').textContent.startsWith('1 order, 99 items left')`)
	if n := run(tab, chromedp.Evaluate[int](listed)); n != 101 || strings.Contains(tab.text("runs"), "no such product") {
		t.Errorf("the page lists %d requests, want only its own 101: %s", n, tab.text("runs"))
	}
	press("[data-order=other]")
	tab.until(`document.querySelector('#runs').textContent.includes('body mismatch')`)
	press("[data-order=nokey]")
	tab.until(`document.querySelector('#counts').textContent.startsWith('2 orders, 98 items left')`)
	press(`[data-node="2"].nothing, #nodes button[data-node="2"]`)
	tab.until(`document.querySelector('#nodes').textContent.includes('n2 down')`)
	press("[data-order=new]")
	tab.until(`document.querySelector('#counts').textContent.startsWith('3 orders, 97 items left')`)
	press(`#nodes button[data-node="2"]`)
	tab.until(`document.querySelector('#nodes').textContent.includes('n2 quarantined for')`)
	press("[data-kill=a]")
	tab.until(done + ` && document.querySelector('#curl').textContent.includes('"do":"kill"')`) // an error would replace the command
	phone := open(t, b, url, 390, "dark")
	phone.until(`document.querySelector('[data-kill=a]')`) // a page opened after the exit can list only the new process
	phone.until(`document.querySelector('#runs tbody tr')`)
	phone.fits(390)
	if dir := os.Getenv("PAGE_PICTURES"); dir != "" {
		for name, tab := range map[string]*window{"live": tab, "live-phone": phone} {
			if err := os.WriteFile(filepath.Join(dir, name+".png"), run(tab, chromedp.FullScreenshot(100)), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	phone.do(chromedp.EmulateViewport(800, 900))
	phone.until(`document.documentElement.scrollWidth <= 800`) // the timeline redraws after a resize
	phone.fits(800)
	if said := tab.console(); said != "" {
		t.Errorf("unexpected console output: %s", said)
	}

	// The demo routes reject foreign origins, foreign hosts and proxies. The
	// shop's own routes do not.
	for _, c := range []struct {
		path, header, value string
		want                int
	}{
		{"/demo/node", "", "", 400},
		{"/demo/node", "Origin", "http://elsewhere.example", 403},
		{"/demo/node", "Sec-Fetch-Site", "cross-site", 403},
		{"/demo/node", "Host", "elsewhere.example", 403},
		{"/demo/node", "X-Forwarded-For", "192.0.2.1", 403},
		{"/scene", "Host", "elsewhere.example", 403},
		{"/demo/layers", "", "", 400},
		{"/demo/layers", "Origin", "http://elsewhere.example", 403},
		{"/orders", "Host", "elsewhere.example", 401},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url+c.path, strings.NewReader(`{"node":9}`))
		if err != nil {
			t.Fatal(err)
		}
		if c.header == "Host" {
			r.Host = c.value
		} else if c.header != "" {
			r.Header.Set(c.header, c.value)
		}
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != c.want {
			t.Errorf("%s with %s %s: %d, want %d", c.path, c.header, c.value, res.StatusCode, c.want)
		}
	}
}

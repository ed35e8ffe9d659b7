package browser

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

const waitTimeout = time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A tabPool holds the idle tabs of a browser.
type tabPool chan context.Context

// startChromium starts a browser that can reach only 127.0.0.1.
func startChromium(t *testing.T) tabPool {
	if testing.Short() {
		t.Skip("slow")
	}
	program := proc.RequireProgram(t, "chromium")
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.NoSandbox,
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"), chromedp.WSURLReadTimeout(waitTimeout))
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	browser, quit := chromedp.NewContext(allocator)
	t.Cleanup(quit)
	must(t, chromedp.Do(browser))
	tabs := make(tabPool, 4) // Chromium opens at most six connections to a host
	for range cap(tabs) {
		tab, closeTab := chromedp.NewContext(browser)
		t.Cleanup(closeTab)
		must(t, chromedp.Do(tab))
		tabs <- tab
	}
	return tabs
}

// doubleClick opens the form at url in an idle tab and clicks its button twice, gap apart. It returns
// the text of the page that follows.
func (p tabPool) doubleClick(url string, gap time.Duration) (string, error) {
	idle := <-p
	defer func() { p <- idle }()
	tab, cancel := context.WithTimeout(idle, waitTimeout)
	defer cancel()
	if err := chromedp.Do(tab, chromedp.Navigate(url)); err != nil {
		return "", err
	}
	clicks := fmt.Sprintf("buy.click(); setTimeout(() => buy.click(), %d)", gap.Milliseconds())
	if _, err := chromedp.Run(tab, chromedp.Evaluate[int](clicks)); err != nil {
		return "", err
	}
	const result = "document.readyState == 'complete' && !window.buy ? document.body.innerText.trim() : ''"
	for {
		text, err := chromedp.Run(tab, chromedp.Evaluate[string](result)) // fails while the page changes
		if text != "" || tab.Err() != nil {
			return text, err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

package browser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

const waitTimeout = time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startChromium starts a browser that can reach only 127.0.0.1.
func startChromium(t *testing.T) context.Context {
	if testing.Short() {
		t.Skip("slow")
	}
	program, err := exec.LookPath("chromium")
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("no Chromium: apt install chromium")
	}
	must(t, err)
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.NoSandbox,
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"), chromedp.WSURLReadTimeout(waitTimeout))
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	browser, quit := chromedp.NewContext(allocator)
	t.Cleanup(quit)
	must(t, chromedp.Do(browser))
	return browser
}

// doubleClick opens the form at url in a new tab and clicks its button twice, gap apart. It returns
// the text of the page that follows.
func doubleClick(browser context.Context, url string, gap time.Duration) (string, error) {
	tab, closeTab := chromedp.NewContext(browser)
	defer closeTab()
	tab, cancel := context.WithTimeout(tab, waitTimeout)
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

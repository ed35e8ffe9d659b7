package page_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page/scene"
	"github.com/quorumlock/quorumlock/idempotency"
)

// each evaluates a JavaScript expression for every element e that matches
// selector, and flattens the results. It fails the test if there are none.
func (b *window) each(selector, expression string) []string {
	b.t.Helper()
	all := run(b, chromedp.Evaluate[[]string](fmt.Sprintf(`[...document.querySelectorAll(%q)].flatMap(e => %s)`, selector, expression)))
	if len(all) == 0 {
		b.t.Fatalf("no element matches %s", selector)
	}
	return all
}

func TestPageNamesProjectAndExplainsTerms(t *testing.T) {
	tab := open(t, browser(t), served(t, true), 1280, "light")
	if got, want := tab.each("header a", "[e.innerText, e.href]"), []string{"quorumlock", "https://github.com/quorumlock/quorumlock"}; !slices.Equal(got, want) {
		t.Errorf("header link is %q, want %q", got, want)
	}

	checkExplained := func(used, explained []string) {
		t.Helper()
		for _, term := range used {
			if !slices.Contains(explained, term) {
				t.Errorf("%q is not among the explained terms %q", term, explained)
			}
		}
	}
	terms := tab.each("dt", "e.textContent")
	checkExplained(tab.each("#layers [data-label]", "e.dataset.label"), terms)
	checkExplained(tab.each("[data-without]", "e.dataset.without.split(',')"), terms)
	for o := range idempotency.Undecided + 1 {
		checkExplained([]string{fmt.Sprintf("%d %v", o, o)}, terms)
	}

	// The timeline itself labels the shapes that are appended here.
	symbols := append(tab.each("#symbols svg *", "e.classList[0]"), "grid", "key", "limit", "measure", "stock", "deal", "novote")
	token := regexp.MustCompile(`\S*\s+token`)
	for i, story := range scene.Stories() {
		tab.each(fmt.Sprintf(".stories button:nth-child(%d)", i+1), "e.click() || ''")
		tab.until(idle)
		checkExplained(tab.each("#picture :is(rect, path, circle)", "e.classList[0]"), symbols)
		for _, use := range token.FindAllString(tab.each("main", "e.textContent")[0], -1) {
			if !strings.Contains(use, "fencing") {
				t.Errorf("%s: %q does not say which kind", story.Title, use)
			}
		}
	}
}

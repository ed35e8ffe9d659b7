package page_test

import (
	"slices"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page"
)

func TestCellsStateUnitAndOutcome(t *testing.T) {
	for result, want := range map[string]page.Cell{
		`"experiment": "record lost", "counted": 1, "caught": 1`:            {Text: "1 order", Note: "1 duplicate caught"},
		`"experiment": "100 duplicates", "counted": 1, "caught": 99`:        {Text: "1 order", Note: "99 duplicates caught"},
		`"experiment": "40 buyers, 5 items", "counted": 1`:                  {Text: "1 sold"},
		`"experiment": "holder paused, 1 item", "counted": 1, "refused": 1`: {Text: "1 sold", Note: "stale write rejected"},
		`"experiment": "killed while paying", "counted": 2`:                 {Text: "2 charges", Note: "should be 1", Harm: true},
		`"experiment": "record lost", "error": "timeout"`:                   {Text: "failed"},
	} {
		rows, _, err := page.Rows([]byte(`{"layers": [{"right": 1, ` + result + `}]}`))
		if err != nil || len(rows) != 1 || !slices.Equal(rows[0].Cells, []page.Cell{want}) {
			t.Errorf("%s: got %+v, %v, want %+v", result, rows, err, want)
		}
	}
}

func TestRerunReplacesCells(t *testing.T) {
	tab := open(t, browser(t), served(t, true), 1280, "light")
	run(tab, chromedp.Evaluate[bool](`(() => {
		const real = fetch, cells = [{text: '1 order'}, {text: '2 orders', note: 'should be 1', harm: true}];
		window.fetch = async (url, init) => url === '/demo/layers' ? Response.json({cells}) : real(url, init);
		return true;
	})()`))
	tab.do(chromedp.Click(chromedp.CSS("[data-without=guard]")))
	tab.until(`document.querySelector('[data-without=guard]').textContent === 'rerun'`)
	got := tab.each("tr:has([data-without=guard]) > *", "e.className + ':' + e.innerText")[:3]
	if want := []string{":No guard", ":1 order", "harm:2 orders\nshould be 1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

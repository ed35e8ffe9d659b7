package output

import (
	"strings"
	"testing"
)

func TestTableAsTextAndMarkdown(t *testing.T) {
	tab := Table{
		Title: "Title", Head: []string{"", "µs", "n"}, TextColumns: 1, Notes: []string{"A note."},
		Rows: [][]string{{"a|b", "1 µs", "12345"}, {"longer", "10 µs", "1"}},
	}
	if got, want := tab.String(), "\nTitle\n             µs      n\n  a|b      1 µs  12345\n  longer  10 µs      1\n  A note.\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	var b strings.Builder
	tab.WriteMarkdown(&b)
	if want := "\n### Title\n\n|  | µs | n |\n| --- | ---:| ---:|\n| a\\|b | 1 µs | 12345 |\n| longer | 10 µs | 1 |\n\nA note.\n"; b.String() != want {
		t.Errorf("%q, want %q", b.String(), want)
	}
	if html := string(tab.HTML()); !strings.Contains(html, "<td>a|b</td>") || strings.Contains(string(Table{Head: []string{"<b>"}}.HTML()), "<b>") {
		t.Errorf("%s", html)
	}
}

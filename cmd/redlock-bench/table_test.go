package main

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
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

func TestNumbersForPeople(t *testing.T) {
	for n, want := range map[float64]string{
		-110: "−110", 0: "0", 0.0333: "0.033", 0.125: "0.12", 1: "1.00", 9.996: "10.0", 12.34: "12.3", 99.96: "100", 640: "640",
		1234: "1\u202f234", 1234567.4: "1\u202f234\u202f567",
	} {
		if got := FormatNumber(n); got != want {
			t.Errorf("%v: %q, want %q", n, got, want)
		}
	}
}

// Whatever is printed fits the screen, unless a word is longer.
func TestLinesFitTheScreen(t *testing.T) {
	var b strings.Builder
	long := strings.Repeat("much ", 50) + strings.Repeat("x", 120) + " and more\n"
	fmt.Fprint(wrapWriter{&b}, "short\n  "+long)
	for line := range strings.Lines(b.String()) {
		if n := utf8.RuneCountInString(strings.TrimRight(line, "\n")); n > LineWidth && !strings.Contains(line, "xxx") {
			t.Errorf("%d columns: %s", n, line)
		}
	}
	if got := strings.Join(strings.Fields(b.String()), " "); got != "short "+strings.TrimSpace(long) {
		t.Errorf("%q", got)
	}
	if !strings.Contains(b.String(), "\n    much") {
		t.Errorf("what follows is not indented:\n%s", b.String())
	}
}

// A row of a table can be searched for, and what others wrote moves no cursor.
func TestRowsStayWholeAndTextStaysText(t *testing.T) {
	var b strings.Builder
	row := strings.Repeat("k", 90) + "  orders-1  3 of 3\n"
	fmt.Fprint(wrapWriter{&b}, row+"clock +3"+narrow+"600 s, \x1b[2J\r\u202e\n")
	if want := row + "clock +3" + narrow + "600 s, ?[2J??\n"; b.String() != want {
		t.Errorf("%q, want %q", b.String(), want)
	}
}

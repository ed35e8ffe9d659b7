package cli

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"unicode/utf8"
)

// Only a line with an overlong word may exceed LineWidth.
func TestWrapWriterLimitsLineWidth(t *testing.T) {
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
		t.Errorf("continuation lines are not indented:\n%s", b.String())
	}
}

// Table rows must stay on one line for grep, and untrusted text must not control the terminal.
func TestWrapWriterKeepsRowsAndReplacesControlCharacters(t *testing.T) {
	var b strings.Builder
	row := strings.Repeat("k", 90) + "  orders-1  3 of 3\n"
	fmt.Fprint(wrapWriter{&b}, row+"clock +3"+narrowSpace+"600 s, \x1b[2J\r\u202e\n")
	if want := row + "clock +3" + narrowSpace + "600 s, ?[2J??\n"; b.String() != want {
		t.Errorf("%q, want %q", b.String(), want)
	}
}

func TestWrapFillsLines(t *testing.T) {
	full, deep := strings.Repeat("ä", LineWidth-2)+" a", strings.Repeat(" ", LineWidth+1)
	for line, want := range map[string]string{
		"":            "",
		full + "\n":   full + "\n",
		full + " ":    full + " ",
		full + " b c": full + "\n  b c",
		deep:          deep,
		deep + "a b":  deep + "a\n" + deep[:maxIndent] + "b",
	} {
		if got := Wrap(line); got != want {
			t.Errorf("Wrap(%q) = %q, want %q", line, got, want)
		}
	}
}

func TestWrapAllocatesInProportionToLine(t *testing.T) {
	for _, indent := range []int{0, LineWidth - 4} {
		line := strings.Repeat(" ", indent) + strings.Repeat("word ", 4000)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		Wrap(line)
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 50*uint64(len(line)) {
			t.Errorf("indented by %d: allocated %d bytes for a line of %d", indent, n, len(line))
		}
	}
}

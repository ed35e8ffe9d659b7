package admin

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
)

func TestLongCellWidensOnlyItsRow(t *testing.T) {
	const rows = 100
	withLock := func(f foundLock) string {
		return lockList{Locks: append(slices.Repeat([]foundLock{{QuotedKey: "k"}}, rows), f)}.text()
	}
	withJob := func(j foundJob) string {
		return lockList{Jobs: append(slices.Repeat([]foundJob{{QuotedKey: "k"}}, rows), j)}.text()
	}
	for name, format := range map[string]func(cell string) string{
		"key":    func(s string) string { return withLock(foundLock{QuotedKey: s}) },
		"holder": func(s string) string { return withLock(foundLock{Name: s}) },
		"reader": func(s string) string { return withLock(foundLock{Readers: []foundReader{{Name: s}}}) },
		"waiter": func(s string) string { return withLock(foundLock{Waiters: []foundWaiter{{Name: s}}}) },
		"job":    func(s string) string { return withJob(foundJob{QuotedKey: s}) },
		"runner": func(s string) string { return withJob(foundJob{Start: &foundRecord{Name: s}}) },
		"doctor": func(s string) string {
			nodes := append(make([]redlock.NodeReport, rows), redlock.NodeReport{Node: s})
			return diagnosis{Report: redlock.Report{Nodes: nodes}}.text("")
		},
		"init": func(s string) string {
			return initResult{Nodes: append(make([]initNode, rows), initNode{Node: s, Votes: true})}.text()
		},
	} {
		long := strings.Repeat("x", 8000)
		text := format(long)
		if limit := len(format("x")) + 2*len(long); len(text) > limit {
			t.Errorf("%s: got %d bytes, want at most %d", name, len(text), limit)
		}
		if !strings.Contains(text, long) {
			t.Errorf("%s: the cell is not printed in full", name)
		}
	}
}

func TestTableAlignsAllButLongCells(t *testing.T) {
	long := strings.Repeat("x", 200)
	var rows table
	rows.WriteString("key\tby\tvotes\ngröße\t\t1\n" + long + "\tabc\t2\n")
	var got strings.Builder
	rows.print(&got)
	if want := "key    by   votes\ngröße       1\n" + long + "  abc  2\n"; got.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &got, want)
	}
}

package admin

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// A table collects lines of tab-separated cells, to print them in columns. Unlike with text/tabwriter,
// a cell that is wider than a line does not widen its column: one long name would pad every row.
type table struct{ strings.Builder }

// print writes the rows to out, with at least two spaces between cells.
func (t *table) print(out io.Writer) {
	widths := map[int]int{} // by column
	for row := range strings.Lines(t.String()) {
		for i, cell := range strings.Split(row, "\t") {
			if width := utf8.RuneCountInString(cell); width <= cli.LineWidth {
				widths[i] = max(widths[i], width)
			}
		}
	}
	for row := range strings.Lines(t.String()) {
		cells := strings.Split(row, "\t")
		last := len(cells) - 1
		for i, cell := range cells[:last] {
			fmt.Fprintf(out, "%-*s  ", widths[i], cell)
		}
		io.WriteString(out, cells[last])
	}
}

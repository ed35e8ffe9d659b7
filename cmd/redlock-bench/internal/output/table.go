package output

import (
	"fmt"
	"html/template"
	"io"
	"strings"

	pretty "github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// Table is a table of results that can be rendered as text, Markdown or HTML.
type Table struct {
	Title       string     // optional in text output
	Head        []string   // column headings
	TextColumns int        // number of leading columns that hold text; the rest hold numbers
	Rows        [][]string // formatted cells, in the order of Head
	Notes       []string   // sentences printed below the table
	Width       int        // String wraps text cells at this width; 0 means no limit
}

// writer converts t to a go-pretty table that wraps text cells at width.
func (t Table) writer(width int) pretty.Writer {
	w := pretty.NewWriter()
	style := pretty.StyleDefault
	style.Options, style.Format.Header = pretty.OptionsNoBordersAndSeparators, text.FormatDefault
	style.Box.PaddingLeft, style.Box.PaddingRight = "  ", ""
	style.HTML = pretty.HTMLOptions{EscapeText: true}
	w.SetStyle(style)
	row := func(cells []string) (r pretty.Row) {
		for _, c := range cells {
			r = append(r, c)
		}
		return r
	}
	w.AppendHeader(row(t.Head))
	for _, r := range t.Rows {
		w.AppendRow(row(r))
	}
	var columns []pretty.ColumnConfig
	for i := range t.Head {
		c := pretty.ColumnConfig{Number: i + 1, Align: text.AlignRight, AlignHeader: text.AlignRight}
		if i < t.TextColumns {
			c = pretty.ColumnConfig{Number: i + 1, WidthMax: width, WidthMaxEnforcer: text.WrapSoft}
		}
		columns = append(columns, c)
	}
	w.SetColumnConfigs(columns)
	return w
}

// String returns the table, with its title and notes, as text.
func (t Table) String() string {
	var b strings.Builder
	if t.Title != "" {
		fmt.Fprintf(&b, "\n%s\n", t.Title)
	}
	for line := range strings.SplitSeq(t.writer(t.Width).Render(), "\n") {
		fmt.Fprintln(&b, strings.TrimRight(line, " "))
	}
	for _, n := range t.Notes {
		fmt.Fprintf(&b, "  %s\n", n)
	}
	return b.String()
}

// WriteMarkdown writes the table, with its title and notes, as a Markdown section.
func (t Table) WriteMarkdown(w io.Writer) {
	fmt.Fprintf(w, "\n### %s\n\n%s\n", t.Title, t.writer(0).RenderMarkdown())
	for _, n := range t.Notes {
		fmt.Fprintf(w, "\n%s\n", n)
	}
}

// HTML returns the table without its title and notes.
func (t Table) HTML() template.HTML { return template.HTML(t.writer(0).RenderHTML()) }

package run

import (
	_ "embed"
	"fmt"
	"io"
	"strings"
	"text/template"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
)

//go:embed text.txt
var textSource string

// textFuncs are the functions available to the templates.
var textFuncs = map[string]any{
	"plural": cli.Plural, "ms": cli.FormatMillis, "seconds": seconds, "words": words, "indented": cli.Indent, "shortened": output.Truncate, "failures": failuresText,
	"embeddedNote": func() string { return output.EmbeddedNote },
}

// texts holds the templates of the text report's sections.
var texts = template.Must(template.New("").Funcs(textFuncs).Parse(textSource))

// render executes the report template named text with the data in about, and writes to w.
func render(w io.Writer, text string, about any) {
	var b strings.Builder
	if err := texts.ExecuteTemplate(&b, text, about); err != nil {
		panic(err) // a bug in the template, which the golden tests catch
	}
	io.WriteString(w, b.String())
}

// failuresText formats the nonzero counts in failed, as in "held 3, no quorum 1", or returns "none".
func failuresText(failed map[string]int64) string {
	var kinds []string
	for _, name := range load.FailureNames {
		if n := failed[name]; n > 0 {
			kinds = append(kinds, fmt.Sprintf("%s %d", words(name), n))
		}
	}
	if len(kinds) == 0 {
		return "none"
	}
	return strings.Join(kinds, ", ")
}

// words formats a JSON field name for display by replacing underscores with spaces.
func words(name string) string { return strings.ReplaceAll(name, "_", " ") }

// seconds formats s seconds as a duration, rounded to milliseconds.
func seconds(s float64) string {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond).String()
}

package compare

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/output"
)

func TestReplaceMarkedKeepsSurroundingText(t *testing.T) {
	const before, after = "# Title\nfrom here\n", "to here, and on\n"
	text := before + markerFrom + "\nold\n" + markerTo + "\n" + after
	got, err := replaceMarked([]byte(text), []byte("new\n"))
	if want := before + markerFrom + "\nnew\n" + markerTo + "\n" + after; err != nil || string(got) != want {
		t.Errorf("%v\n%s", err, got)
	}
	again, err := replaceMarked(got, []byte("new\n"))
	if err != nil || string(again) != string(got) {
		t.Errorf("second replacement: %v\n%s", err, again)
	}
}

func TestReplaceMarkedRejectsInvalidMarkers(t *testing.T) {
	for _, text := range []string{
		"", "text\n", markerFrom + "\n", markerTo + "\n", markerTo + "\n" + markerFrom + "\n",
		markerFrom + "\n" + markerFrom + "\n" + markerTo + "\n", markerFrom + "\n" + markerTo + "\n" + markerTo + "\n",
		markerFrom + "\n" + markerTo + "\n" + markerTo, markerFrom + " \r\n" + markerFrom + "\n" + markerTo + "\n",
		markerFrom + " text\n" + markerTo + "\n",
	} {
		if got, err := replaceMarked([]byte(text), []byte("new\n")); err == nil || !strings.Contains(err.Error(), "want a line "+markerFrom) {
			t.Errorf("%q: %v, %q", text, err, got)
		}
	}
}

func TestDocumentIsUnchangedAfterInterrupt(t *testing.T) {
	name := filepath.Join(t.TempDir(), "performance.md")
	text := markerFrom + "\nold\n" + markerTo + "\n"
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := comparison{Heading: output.Heading{Interrupted: true}}
	if err := c.updateDocument(name); err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Error(err)
	}
	if err := (comparison{Stopped: "no quorum"}).updateDocument(name); err == nil {
		t.Error("a comparison that stopped early was written")
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != text {
		t.Errorf("%v, %q", err, got)
	}
	if err := c.updateDocument(""); err != nil {
		t.Error(err)
	}
	c.Interrupted = false
	if err := c.updateDocument(name + ".none"); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

func TestReplaceMarkedKeepsLineEnds(t *testing.T) {
	for _, c := range []struct{ afterFrom, afterTo, want string }{
		{"\r\n", "\r\nend\r\n", "a\r\nb\r\n"},
		{" \t\n", "  \nend\n", "a\nb\n"},
		{"\n", "", "a\nb\n"},
		{" \r\n", " ", "a\r\nb\r\n"},
	} {
		before, after := markerFrom+c.afterFrom, markerTo+c.afterTo
		got, err := replaceMarked([]byte(before+"old\n"+after), []byte("a\nb\n"))
		if want := before + c.want + after; err != nil || string(got) != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

func TestReportsEscapeServerText(t *testing.T) {
	const text = "<img src=x> &lt; *a* _b_ `c` ~d~ [e](f) $g$ \\|\r\n# h\n" + markerTo + "\n"
	const escaped = "&lt;img src=x&gt; &amp;lt; \\*a\\* \\_b\\_ \\`c\\` \\~d\\~ \\[e\\](f) \\$g\\$ \\\\\\|"
	r := comparison{Server: text, Scenes: []sceneResult{{Rows: []row{{Errors: []string{text}}}}}}
	r.Scenes[0].Mode = modeUncontended
	name := filepath.Join(t.TempDir(), "performance.md")
	if err := os.WriteFile(name, []byte(markerFrom+"\n"+markerTo+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first report must not add a marker
		if err := r.updateDocument(name); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(name); err != nil || strings.Count(string(got), escaped) != 2 || strings.Contains(string(got), "\n# h") {
		t.Errorf("want the version and the error as %s: %v\n%s", escaped, err, got)
	}
	var page, image strings.Builder
	if err := errors.Join(r.html(&page), r.svg(&image)); err != nil {
		t.Fatal(err)
	}
	for _, got := range []string{page.String(), image.String()} {
		if strings.Contains(got, "<img") || strings.Count(got, "&lt;img") < 2 {
			t.Errorf("want the version and the error escaped:\n%s", got)
		}
	}
}

func TestOwnSentencesNeedNoEscaping(t *testing.T) {
	r := comparison{Server: "redis 8.0.2", Settings: comparisonSettings{Quick: true, BestEffort: true}}
	sentences := slices.Concat(r.About(), r.Warnings())
	for _, ch := range fromPages[[]chapter]("tables.json") {
		sentences = append(sentences, ch.Notes...)
	}
	for i, got := range escapeMarkdown(sentences) {
		if got != sentences[i] {
			t.Errorf("%q became %q", sentences[i], got)
		}
	}
}

package compare

import (
	"errors"
	"os"
	"path/filepath"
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

package selection

import (
	"slices"
	"strings"
	"testing"
)

func TestChangeListsOnlyFilesOfThisBranch(t *testing.T) {
	enterRepository(t, files{"a/a.go": "package a", "old": "text", "edited": "1", ".gitignore": "ignored"})
	git(t, "branch", "topic")
	files{"only on main": "text"}.write(t)
	commit(t)
	git(t, "switch", "topic")
	files{"old": "", "renamed é": "text"}.write(t)
	commit(t)
	files{"edited": "2", "untracked": "text", "ignored": "text"}.write(t)

	c, err := ChangeSince(t.Context(), "main")
	must(t, err)
	if want := []string{"edited", "old", "renamed é", "untracked"}; !slices.Equal(c.Files, want) {
		t.Errorf("got %q, want %q", c.Files, want)
	}
	for _, base := range []string{"mian", "", "--all"} {
		if _, err := ChangeSince(t.Context(), base); err == nil || !strings.Contains(err.Error(), "is not a commit") {
			t.Errorf("base %q: got %v, want an error that names it", base, err)
		}
	}
}

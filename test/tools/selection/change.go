package selection

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
)

// A Change is the difference between a commit and the working tree.
type Change struct {
	// Files lists the files that were added, modified or deleted, whether or not that is
	// committed. A renamed file appears under both names.
	Files []string

	commit   string
	added    []string // the files that commit lacks
	packages []pkg    // those of the working tree
}

// ChangeSince returns the change since the last commit that HEAD shares with base.
func ChangeSince(ctx context.Context, base string) (*Change, error) {
	commit, err := output(ctx, "git", "merge-base", "--end-of-options", base, "HEAD")
	if err != nil {
		return nil, fmt.Errorf("base %q is not a commit that shares history with HEAD: %w", base, err)
	}
	c := &Change{commit: strings.TrimSpace(commit)}
	diff, err := output(ctx, "git", "diff", "-z", "--name-status", "--no-renames", c.commit, "--")
	if err != nil {
		return nil, err
	}
	for entry := range slices.Chunk(splitNames(diff), 2) { // a status and a name
		c.Files = append(c.Files, entry[1])
		if entry[0] == "A" {
			c.added = append(c.added, entry[1])
		}
	}
	untracked, err := output(ctx, "git", "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	c.Files, c.added = append(c.Files, splitNames(untracked)...), append(c.added, splitNames(untracked)...)
	c.packages, err = listPackages(ctx)
	return c, err
}

func splitNames(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == 0 })
}

// touchesDir reports whether a file below dir has changed.
func (c *Change) touchesDir(dir string) bool {
	return slices.ContainsFunc(c.Files, func(file string) bool { return strings.HasPrefix(file, path.Clean(dir)+"/") })
}

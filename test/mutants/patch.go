package main

import (
	"fmt"
	"strings"
)

// A patch is a parsed unified diff.
type patch []change

// A change is the part of a patch that applies to one file.
type change struct {
	file  string // relative to the module root
	hunks []hunk
}

// A hunk holds the text to find and its replacement, both including context
// lines.
type hunk struct{ old, new string }

// readPatch parses a unified diff. The diff must not create, delete or rename
// files.
func readPatch(text string) (patch, error) {
	var p patch
	var at *hunk
	for line := range strings.Lines(text) {
		name, isFile := strings.CutPrefix(line, "--- a/")
		switch {
		case isFile:
			p, at = append(p, change{file: strings.TrimSpace(name)}), nil
		case len(p) == 0:
			return nil, fmt.Errorf("unexpected line %q: want --- a/FILE", line)
		case at == nil && strings.HasPrefix(line, "+++ b/"):
			if name := strings.TrimSpace(line[len("+++ b/"):]); name != p[len(p)-1].file {
				return nil, fmt.Errorf("patch renames %q to %q; renames are not supported", p[len(p)-1].file, name)
			}
		case strings.HasPrefix(line, "@@ "):
			c := &p[len(p)-1]
			c.hunks = append(c.hunks, hunk{})
			at = &c.hunks[len(c.hunks)-1]
		case at == nil:
			return nil, fmt.Errorf("unexpected line %q: want @@", line)
		case line[0] == ' ':
			at.old += line[1:]
			at.new += line[1:]
		case line[0] == '-':
			at.old += line[1:]
		case line[0] == '+':
			at.new += line[1:]
		default:
			return nil, fmt.Errorf("invalid hunk line %q: want a leading space, - or +", line)
		}
	}
	if len(p) == 0 {
		return nil, fmt.Errorf("patch is empty")
	}
	return p, nil
}

// apply returns text with c's hunks applied in order. It locates each hunk by
// content, not by line number, so that unrelated edits do not break the patch.
// It returns an error if a hunk does not match exactly once or changes nothing.
func (c change) apply(text string) (string, error) {
	for _, h := range c.hunks {
		if n := strings.Count(text, h.old); n != 1 || h.old == h.new {
			return "", fmt.Errorf("%s: patch does not apply: hunk must match once and change the text; got %d matches for:\n%s", c.file, n, h.old)
		}
		text = strings.Replace(text, h.old, h.new, 1)
	}
	return text, nil
}

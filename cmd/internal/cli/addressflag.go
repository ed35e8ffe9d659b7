package cli

import (
	"cmp"
	"errors"
	"flag"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// AddressFlag defines a repeatable flag that collects lists of addresses. If the same list is given
// twice, only the last is kept. Values are not validated here, because package flag would print a
// rejected value, including any password.
func AddressFlag(fs *flag.FlagSet, name string) *[]string {
	var lists []string
	seen := map[string]bool{} // spares each new value a scan of the others
	fs.Func(name, "", func(list string) error {
		if seen[list] {
			lists = slices.DeleteFunc(lists, func(s string) bool { return s == list })
		}
		seen[list] = true
		lists = append(lists, list)
		return nil
	})
	return &lists
}

// ParseRedacted calls fs.Parse and truncates its error at the first URL, and each value in it
// as [stored.Excerpt] does, to hide passwords. The caller must discard the output of fs.
func ParseRedacted(fs *flag.FlagSet, args []string) error {
	err := fs.Parse(args)
	if err == nil {
		return nil
	}
	excerpts := make([]string, len(args))
	for i, arg := range args {
		excerpts[i] = stored.Excerpt(arg)
	}
	err = cmp.Or(fs.Parse(excerpts), errors.New("a flag's value has a control character")) // fails again, but can quote no more
	if before, _, found := strings.Cut(err.Error(), "://"); found {
		return errors.New(before + "://... (misplaced URL)")
	}
	return err
}

package cli

import (
	"errors"
	"flag"
	"fmt"
	"strings"
)

// FileFlag defines a flag that names a file. It rejects the name of a flag in fs, so that
// "-json -strict" does not write a file and drop -strict.
func FileFlag(fs *flag.FlagSet, p *string, name string) {
	fs.Func(name, "", func(file string) error {
		*p = file
		err := checkFileName(fs, file)
		if err != nil && name == "json" {
			return fmt.Errorf("%w; for standard output, write -json -", err)
		}
		return err
	})
}

// checkFileName returns an error if fs would take file for a flag.
func checkFileName(fs *flag.FlagSet, file string) error {
	name, dashed := strings.CutPrefix(file, "-")
	name, _, _ = strings.Cut(strings.TrimPrefix(name, "-"), "=")
	defined := fs.Lookup(name) != nil || name == "h" || name == "help"
	if dashed && defined {
		return errors.New("the file name is missing before this flag")
	}
	return nil
}

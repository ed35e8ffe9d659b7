package cli

import (
	"errors"
	"flag"
	"fmt"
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
	if isFlag(fs, file) {
		return errors.New("the file name is missing before this flag")
	}
	return nil
}

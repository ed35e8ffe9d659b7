package cli

import (
	"flag"
	"testing"
)

func TestFileFlagRejectsOnlyNamesOfFlags(t *testing.T) {
	for name, valid := range map[string]bool{
		"-strict": false, "--strict": false, "-strict=true": false, "-json": false, "-h": false, "--help": false,
		"-": true, "": true, "strict": true, "./-strict": true, "-strict.json": true, "-other": true,
	} {
		var file string
		fs := flag.NewFlagSet("", flag.ContinueOnError)
		FileFlag(fs, &file, "json")
		DefineModeFlags(fs)
		_, err := ParseFlags(fs, []string{"-json", name})
		if accepted := err == nil && file == name; accepted != valid {
			t.Errorf("-json %q: got file %q and error %v", name, file, err)
		}
	}
}

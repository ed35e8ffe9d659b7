package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// patchDir is the directory of the mutants, from the root of the repository.
const patchDir = "test/mutants"

// maxQuickSeeds is the largest seed budget that -quick includes.
const maxQuickSeeds = 100

func main() {
	var o options
	flag.BoolVar(&o.quick, "quick", false, fmt.Sprintf("run only sim and fencemodel mutants that need at most %d seeds", maxQuickSeeds))
	flag.IntVar(&o.seeds, "seeds", 0, "override the seed budget of each mutant that has one")
	flag.IntVar(&o.parallel, "p", 2, "number of mutants to test in parallel")
	flag.StringVar(&o.base, "base", "", "run only the mutants that the change since this commit concerns")
	flag.Parse()
	o.names = flag.Args()
	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type options struct {
	quick           bool
	seeds, parallel int
	base            string   // if not empty, the commit that the change started from
	names           []string // name prefixes of the mutants to run; empty means all
}

// want reports whether the options select m.
func (o options) want(m mutant) bool {
	named := len(o.names) == 0 || slices.ContainsFunc(o.names, m.hasPrefix)
	return named && !(o.quick && m.isSlow())
}

// hasPrefix reports whether m's name starts with prefix. A number of two or more
// digits must match in full, so that M10 does not select M100.
func (m mutant) hasPrefix(prefix string) bool {
	number, _, _ := strings.Cut(m.name, "-")
	return strings.HasPrefix(m.name, prefix) && (len(prefix) < len("M10") || len(prefix) >= len(number))
}

// isSlow reports whether -quick excludes m.
func (m mutant) isSlow() bool {
	return m.trial.seeds > maxQuickSeeds || m.layer != "sim" && m.layer != "fencemodel"
}

func run(o options) error {
	began := time.Now()
	b, err := newBench()
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.scratch)
	all, err := readMutants(filepath.Join(b.root, patchDir))
	if err != nil {
		return err
	}
	var tried []mutant
	for _, m := range all {
		if o.want(m) {
			if o.seeds > 0 && m.trial.seeds > 0 {
				m.trial.seeds = o.seeds
			}
			tried = append(tried, m)
		}
	}
	if len(tried) == 0 {
		return fmt.Errorf("no mutants match the name prefixes %q", o.names)
	}
	if o.base != "" {
		s, err := readScope(context.Background(), b.root, o.base)
		if err != nil {
			return err
		}
		named := len(tried)
		tried = slices.DeleteFunc(tried, func(m mutant) bool { return !s.concerns(m) })
		fmt.Printf("the change since %s concerns %d of %d mutants\n", o.base, len(tried), named)
	}
	if err := b.control(tried, o.parallel); err != nil {
		return err
	}
	verdicts, alive := make([]verdict, len(tried)), 0
	each(len(tried), o.parallel, func(i int) { verdicts[i] = b.try(tried[i]) }, func(i int) {
		fmt.Println(verdicts[i].line())
		if !verdicts[i].ok() {
			alive++
		}
	})
	fmt.Printf("%d mutants, %d undetected, in %v\n", len(tried), alive, time.Since(began).Round(time.Second))
	if alive > 0 {
		return errors.New("the tests did not detect every mutant; see the UNDETECTED lines above")
	}
	return nil
}

package drill

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
)

// runParallel calls do for each index below n, three at a time. Drills spend most
// of their time waiting.
func runParallel(n int, do func(int)) {
	var group errgroup.Group
	group.SetLimit(3)
	for i := range n {
		group.Go(func() error { do(i); return nil })
	}
	group.Wait()
}

// A UsageError reports invalid command-line arguments.
type UsageError struct{ error }

// Unwrap returns the underlying error.
func (e UsageError) Unwrap() error { return e.error }

// Main implements "orders drill". It runs the drills that match the name
// prefixes in args, or [Drills] and [Layers] if there are none, and writes the
// results to out. It returns an error if any drill fails, and a [UsageError] if
// args is invalid.
func Main(ctx context.Context, args []string, out io.Writer) error {
	fs := flag.NewFlagSet("drill", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	dsn := fs.String("db", os.Getenv("DATABASE_URL"), "")
	without := fs.String("without", "", "")
	var file string
	fs.Func("json", "", func(value string) error {
		file = value
		name, _, _ := strings.Cut(strings.TrimLeft(value, "-"), "=")
		isFlag := fs.Lookup(name) != nil || name == "h" || name == "help"
		if isFlag && strings.HasPrefix(value, "-") {
			return errors.New("the file name is missing before this flag")
		}
		return nil
	})
	var names []string
	for len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		names, args = append(names, args[0]), args[1:]
	}
	if err := fs.Parse(args); err != nil {
		return UsageError{err}
	}
	sets, err := chosenSets(*without)
	if err != nil {
		return UsageError{err}
	}
	drills, withLayers, err := chosen(append(names, fs.Args()...))
	if err != nil {
		return UsageError{err}
	}

	db, err := local.StartDatabase(ctx, *dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	var result struct {
		Drills []Report `json:"drills"`
		Layers []Cell   `json:"layers"`
	}
	result.Drills = make([]Report, len(drills))
	failed := 0
	var mu sync.Mutex // guards out and failed
	runParallel(len(drills), func(n int) {
		r := drills[n].Run(ctx, db.DSN)
		mu.Lock()
		defer mu.Unlock()
		result.Drills[n] = r
		r.write(out)
		if r.Error != "" {
			failed++
		}
	})
	if withLayers {
		fmt.Fprintf(out, "\nRunning %d experiments with layers disabled; this can take a minute or more.\n", len(sets)*len(experiments))
		result.Layers = Layers(ctx, db.DSN, sets)
		fmt.Fprintln(out)
		table(out, result.Layers)
		for _, c := range result.Layers {
			if c.Error != "" {
				failed++
			}
		}
	}
	if file != "" {
		text, err := json.MarshalIndent(result, "", "  ")
		if err == nil {
			err = os.WriteFile(file, append(text, '\n'), 0o644)
		}
		if err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d drills and experiments failed", failed, len(drills)+len(result.Layers))
	}
	fmt.Fprintf(out, "\n%d passed, 0 failed\n", len(drills)+len(result.Layers))
	return nil
}

// chosenSets returns the sets of layers to disable: the set given by -without,
// or every set in rows if the flag is empty.
func chosenSets(without string) (sets [][]string, err error) {
	all := rows
	if without != "" {
		all = []string{without}
	}
	for _, text := range all {
		names, err := parseLayers(text)
		if err != nil {
			return nil, err
		}
		sets = append(sets, names)
	}
	return sets, nil
}

func chosen(names []string) (drills []Drill, layers bool, err error) {
	if len(names) == 0 {
		return Drills(), true, nil
	}
	for _, name := range names {
		before := len(drills)
		for _, d := range append(Drills(), Rate) {
			if strings.HasPrefix(d.Name, name) {
				drills = append(drills, d)
			}
		}
		if name == "layers" {
			layers = true
		} else if len(drills) == before {
			return nil, false, errors.New("unknown drill " + name + `: see "orders help" for the list`)
		}
	}
	return drills, layers, nil
}

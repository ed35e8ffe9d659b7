package sim

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var (
	update = flag.Bool("sim.update", false, "update the expected output of the scripts in testdata")
	script = flag.String("sim.script", "", "a script to run instead of those in testdata")
)

// TestScripts runs the files in testdata. Each contains a script, a "---" line
// and the expected output.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if *script != "" {
		files = []string{*script}
	}
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			commands, want, _ := strings.Cut(string(text), "---\n")
			p, err := Parse(commands)
			if err != nil {
				t.Fatal(err)
			}
			p.Verbose = *verbose
			r := Run(t, p)
			if *verbose {
				t.Log(strings.Join(r.Log, "\n"))
			}
			story := r.Story
			if p.Script == nil { // a random workload has no steps to report
				story = append(r.Violations, fmt.Sprintf("%d grants, %d violations", r.Grants, len(r.Violations)))
			}
			got := strings.Join(story, "\n") + "\n"
			switch {
			case *script != "":
				t.Log(got)
				for _, v := range r.Violations {
					t.Error(v)
				}
			case *update:
				if err := os.WriteFile(file, []byte(commands+"---\n"+got), 0o644); err != nil {
					t.Fatal(err)
				}
			case got != want:
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func TestPlanRoundTripsThroughParse(t *testing.T) {
	for seed := range uint64(300) {
		p := Draw(seed)
		if seed%2 == 1 {
			p = DrawIncidents(seed)
		}
		if seed%3 == 2 {
			p = DrawFair(seed)
		}
		if seed%5 == 4 {
			p = DrawProgress(seed)
		}
		if seed%7 == 6 {
			p = drawBestEffort(seed)
		}
		q, err := Parse(p.String())
		if err != nil {
			t.Fatalf("%v\n%s", err, p)
		}
		if p.String() != q.String() || p.progress != q.progress {
			t.Fatalf("%s\nafter a round trip:\n%s", p, q)
		}
	}
	for _, wrong := range []string{
		"nodes", "nodes x", "nodes 0", "clients -1", "gremlins 3", "at 3", "at 3ms", "at 3ms stop n9", "at 3ms fall n1",
		"at 3ms stop c1", "at 3ms stop", "at 3ms stop n*", "at 3ms stop n1 c1", "at 3ms pause n1", "at 3ms pause c*", "at 3ms c1 eat k", "at 3ms c1 try", "ttl 3",
	} {
		if _, err := Parse(wrong); err == nil {
			t.Errorf("Parse(%q) succeeded, want an error", wrong)
		}
	}
}

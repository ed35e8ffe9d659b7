package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

func TestDashboardsAreUpToDate(t *testing.T) {
	for name, make := range files {
		want, err := make()
		if err != nil {
			t.Fatal(err)
		}
		if kept, err := os.ReadFile(filepath.Join(root, name)); err != nil || !bytes.Equal(kept, want) {
			t.Errorf("%s is out of date: go run ./test/tools/dashboards (%v)", name, err)
		}
	}
}

// A query that aggregates across jobs lets a healthy job hide another's problem.
func TestQueriesKeepJobsApart(t *testing.T) {
	aggregation := regexp.MustCompile(`\b(?:sum|min|max|avg|count) ?(?:by \(([^)]*)\) )?\(`)
	for _, r := range slices.Concat(library, orders) {
		for _, p := range r.panels {
			for _, q := range p.queries {
				for _, by := range aggregation.FindAllStringSubmatch(q.expr, -1) {
					if !slices.Contains(strings.Split(by[1], ", "), "job") {
						t.Errorf("%s: %q does not group by job", p.title, by[0])
					}
				}
			}
		}
	}
}

func TestPanelsAreLabeledAndDoNotOverlap(t *testing.T) {
	for name, make := range files {
		text, err := make()
		if err != nil {
			t.Fatal(err)
		}
		var board struct {
			Panels []struct {
				Type, Title, Description string
				GridPos                  struct{ X, Y, W, H int }
				FieldConfig              struct{ Defaults struct{ Unit string } }
			}
		}
		if err := json.Unmarshal(text, &board); err != nil {
			t.Fatal(err)
		}
		taken := map[[2]int]string{}
		for _, p := range board.Panels {
			if p.Type != "row" && (p.Description == "" || p.FieldConfig.Defaults.Unit == "") {
				t.Errorf("%s: %s has no description, or no unit", name, p.Title)
			}
			for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
				for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
					if other, there := taken[[2]int{x, y}]; there {
						t.Fatalf("%s: %s overlaps %s", name, p.Title, other)
					}
					taken[[2]int{x, y}] = p.Title
				}
			}
		}
	}
}

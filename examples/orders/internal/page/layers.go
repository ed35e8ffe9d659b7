package page

import (
	"encoding/json"
	"fmt"
	"strings"
)

// A Row holds the results of all experiments with one set of layers disabled.
type Row struct {
	Without string `json:"without"` // comma-separated disabled layers; empty if none
	Cells   []Cell `json:"cells"`   // one result per experiment
}

// A Cell is the displayed result of one experiment.
type Cell struct {
	Text string `json:"text"`           // the count and its unit
	Note string `json:"note,omitempty"` // the correct count, or what was rejected
	Harm bool   `json:"harm"`           // whether the count exceeds the correct value
}

// Rows parses the output of "orders drill layers -json" and returns the table
// rows and the column headings.
func Rows(result []byte) (rows []Row, experiments []string, err error) {
	var r struct {
		Layers []struct {
			Without         []string
			Experiment      string
			Counted, Right  int
			Caught, Refused int
			Error           string
		}
	}
	if err := json.Unmarshal(result, &r); err != nil {
		return nil, nil, err
	}
	for _, c := range r.Layers {
		without := strings.Join(c.Without, ",")
		if len(rows) == 0 || rows[len(rows)-1].Without != without {
			rows = append(rows, Row{Without: without})
		}
		row := &rows[len(rows)-1]
		if len(rows) == 1 {
			experiments = append(experiments, c.Experiment)
		}
		cell := Cell{Text: formatCount(c.Counted, c.Experiment), Harm: c.Counted > c.Right}
		switch {
		case c.Error != "":
			cell.Text = "failed"
		case cell.Harm:
			cell.Note = fmt.Sprintf("should be %d", c.Right)
		case c.Caught > 0:
			cell.Note = plural(c.Caught, "duplicate") + " caught"
		case c.Refused > 0:
			cell.Note = "stale write rejected"
		}
		row.Cells = append(row.Cells, cell)
	}
	return rows, experiments, nil
}

// formatCount returns n with the unit that the named experiment counts.
func formatCount(n int, experiment string) string {
	switch experiment {
	case "40 buyers, 5 items", "holder paused, 1 item":
		return fmt.Sprintf("%d sold", n)
	case "killed while paying":
		return plural(n, "charge")
	}
	return plural(n, "order")
}

func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Name returns a human-readable label for the row's layers.
func (r Row) Name() string {
	switch r.Without {
	case "":
		return "All layers"
	case "guard,key,lock,fence,constraint":
		return "Only ids"
	}
	return "No " + strings.ReplaceAll(r.Without, ",", ", no ")
}

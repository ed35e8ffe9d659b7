package page

import (
	"cmp"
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
	Text string `json:"text"` // the count, with an optional remark
	Harm bool   `json:"harm"` // whether the count exceeds the correct value
}

// Rows parses the output of "orders drill layers -json" and returns the table
// rows and the column headings.
func Rows(result []byte) (rows []Row, experiments []string, err error) {
	var r struct {
		Layers []struct {
			Without           []string
			Experiment, Title string
			Counted, Right    int
			Caught, Refused   int
			Error             string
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
			experiments = append(experiments, cmp.Or(c.Title, c.Experiment))
		}
		cell := Cell{Text: fmt.Sprint(c.Counted), Harm: c.Counted > c.Right}
		switch {
		case c.Error != "":
			cell.Text = "failed"
		case cell.Harm:
			cell.Text += ", not " + fmt.Sprint(c.Right)
		case c.Caught > 0:
			cell.Text += fmt.Sprintf(", %d caught", c.Caught)
		case c.Refused > 0:
			cell.Text += ", stale rejected"
		}
		row.Cells = append(row.Cells, cell)
	}
	return rows, experiments, nil
}

// Name returns a human-readable label for the row's disabled layers.
func (r Row) Name() string {
	switch strings.Count(r.Without, ",") {
	case 4:
		return "all but ids"
	case 0:
		if r.Without == "" {
			return "nothing"
		}
	}
	return strings.ReplaceAll(r.Without, ",", ", ")
}

package preflight

import (
	"fmt"
	"slices"
	"strings"
)

// A faultList collects the faults of several nodes, and groups the nodes that have the same one.
type faultList []fault

// A fault is one problem, and the nodes that have it.
type fault struct {
	err   error    // what is wrong
	nodes []string // the names of the nodes that have this fault
}

// add records errs as faults of node. Errors with the same text are one fault.
func (l *faultList) add(node string, errs []error) {
	for _, err := range errs {
		i := slices.IndexFunc(*l, func(f fault) bool { return f.err.Error() == err.Error() })
		if i < 0 {
			*l = append(*l, fault{err, []string{node}})
			continue
		}
		(*l)[i].nodes = append((*l)[i].nodes, node)
	}
}

// errors returns an error for each fault, which begins with the nodes that have it.
func (l faultList) errors() (errs []error) {
	for _, f := range l {
		errs = append(errs, fmt.Errorf("%s: %w", strings.Join(f.nodes, ", "), f.err))
	}
	return errs
}

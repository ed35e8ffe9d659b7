package preflight

import (
	"fmt"
	"slices"
	"strings"
)

// A faultList collects the faults of several nodes, and states each fault once.
type faultList []fault

type fault struct {
	err   error
	nodes []string
}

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

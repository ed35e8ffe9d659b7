package run

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// suggestBestEffort offers -best-effort as an alternative if err asks for -allow-unidentified. It
// does not with -fenced, which -best-effort excludes.
func (s settings) suggestBestEffort(err error) error {
	if !errors.Is(err, cluster.ErrUnidentified) || s.fenced {
		return err
	}
	return fmt.Errorf("%w\nor, if a rare second holder does no harm, pass -best-effort instead", err)
}

// bestEffortAdvice explains the result of a session with -best-effort. It returns "" if no
// fault deleted keys and no key had two holders.
func (r report) bestEffortAdvice() string {
	const remedy = "if a second holder would do harm, omit -best-effort, so that locking pauses until lost locks have expired"
	lostKeys := slices.ContainsFunc(r.Faults, func(a reportAct) bool {
		f := nodes.Fault(a.Kind)
		return a.Error == "" && (f == nodes.Flush || f.Restarts() && r.Settings.Nodes != cli.KindCompose) // containers persist every write
	})
	switch twoHolders := r.Total().Overlaps > 0; {
	case twoHolders && lostKeys:
		return "-best-effort lets a node vote right after it loses its keys, so two holders are its expected cost: " + remedy
	case twoHolders && r.Settings.Nodes == cli.KindRemote:
		return "with -best-effort, a restart, flush, eviction or failover during the run can give a key two holders: " + remedy
	case twoHolders:
		return "no fault deleted keys, so -best-effort does not explain the two holders"
	case lostKeys:
		return "no key had two holders this time, but -best-effort allows that if enough nodes lose a lock that is held: " + remedy
	}
	return ""
}

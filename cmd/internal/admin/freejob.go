package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
)

var errRecordRemains = errors.New("the job's record may remain, and clients restore it from a single node: retry when all nodes reply")

// findJob reads the keys of the job that key names, given what was found at key itself. That is the
// job named key, unless a lock has that name. If there is no such job, and key exists as another
// job's claim or record, it is that job. It reads nothing if found lacks a quorum.
func (s lockSettings) findJob(ctx context.Context, key string, found lockList) lockList {
	owner, isClaim := strings.CutSuffix(key, stored.JobHold)
	isLock := len(found.Locks) > 0
	if found.lacksQuorum() || isLock && !isClaim {
		return lockList{}
	}
	job := findLocks(ctx, s.nodes, jobKeys(key), false)
	switch named := len(job.Jobs) > 0; {
	case named && isLock:
		return lockList{}
	case named:
		return job
	case isLock:
		return findLocks(ctx, s.nodes, jobKeys(owner), false)
	case len(found.Jobs) > 0:
		return findLocks(ctx, s.nodes, jobKeys(found.Jobs[0].Key), false)
	}
	return job
}

// clearJob deletes the records and the job claim in l, which lists one job, once the user confirms.
// If the job starts again in the meantime, its new record and claim are kept.
func (s lockSettings) clearJob(ctx context.Context, l lockList, stdin io.Reader, text io.Writer) error {
	job := l.Jobs[0]
	if !s.yes {
		fmt.Fprintf(text, "\nThe next call will run the job, even if it has just run, and the next scheduled run may then\n"+
			"be skipped. To rerun the job, use \"redlock exec\" without -at-least or -every instead.\n\nClear the record of %s? [y/N] ", job.QuotedKey)
		if !readConfirmation(ctx, stdin) {
			return errNotFreed
		}
	}
	// Repeat until a pass finds nothing: a client can restore a record on one node before it is
	// deleted on the next.
	for range maxPasses {
		found := make([]bool, len(l.Nodes))
		err := errors.Join(cli.FanOut(len(l.Nodes), func(i int) error {
			err := s.nodes.onMasters(ctx, i, job.Key, func(c server) (deleteErr error) {
				readErr := jobKeys(job.Key).read(ctx, c, func(k storedKey) {
					if l.containsCopy(k) {
						found[i] = true
						deleteErr = errors.Join(deleteErr, c.Eval(ctx, deleteIfEqual, []string{k.stored}, k.value).Err())
					}
				})
				return errors.Join(readErr, deleteErr)
			})
			if err != nil {
				return fmt.Errorf("%s: %w", l.Nodes[i].Node, err)
			}
			return nil
		})...)
		if err != nil || l.unreadableNodes() > 0 {
			return errors.Join(errRecordRemains, err)
		}
		if !slices.Contains(found, true) {
			fmt.Fprintln(text, "cleared on all nodes")
			return nil
		}
	}
	return errRecordRemains
}

// containsCopy reports whether k is a copy of a lease in l, or of a record of l's first job. The free
// command deletes only such copies, so that it spares those of a run that started after l was read.
func (l lockList) containsCopy(k storedKey) bool {
	id := k.record().ID
	for _, r := range []*foundRecord{l.Jobs[0].Start, l.Jobs[0].Success} {
		if r != nil && id != "" && slices.ContainsFunc(r.copies, func(c stored.JobRecord) bool { return c.ID == id }) {
			return true
		}
	}
	return slices.ContainsFunc(l.Locks, func(f foundLock) bool { return f.kind == keyLease && f.token == k.value })
}

package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/jobrecord"
	"github.com/quorumlock/quorumlock/internal/keyname"
)

var errRecordRemains = errors.New("the job's record may remain, and clients restore it from a single node: retry when all nodes reply")

// findJob reads the keys of the job that key names, given the locks found at key itself. A lock takes
// precedence, so it looks for a job or job record named key only if there are no locks. If that finds
// nothing and key names a job claim, it tries that job. It reads nothing if locks lacks a quorum.
func (s lockSettings) findJob(ctx context.Context, key string, locks lockList) (job lockList) {
	if locks.lacksQuorum() {
		return job
	}
	if len(locks.Locks) == 0 {
		job = findLocks(ctx, s.nodes, jobKeys(cmp.Or(keyname.RecordOwner(key), key)), false)
	}
	if owner, ok := strings.CutSuffix(key, keyname.JobHold); ok && len(job.Jobs) == 0 {
		job = findLocks(ctx, s.nodes, jobKeys(owner), false)
	}
	return job
}

// clearJob deletes the records and the job claim in l, which lists one job, once the user confirms.
// If the job starts again in the meantime, its new record and claim are kept.
func (s lockSettings) clearJob(ctx context.Context, l lockList, stdin io.Reader, text io.Writer) error {
	job := l.Jobs[0]
	if !s.yes {
		fmt.Fprintf(text, "\nThe next call will run the job, even if it has just run.\n\nClear the record of %s? [y/N] ", job.QuotedKey)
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
		if r != nil && id != "" && slices.ContainsFunc(r.copies, func(c jobrecord.Record) bool { return c.ID == id }) {
			return true
		}
	}
	return slices.ContainsFunc(l.Locks, func(f foundLock) bool { return f.kind == keyLease && f.token == k.value })
}

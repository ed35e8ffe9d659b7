package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// lockScanTimeout limits init's search for locks, which may have to pass millions of other keys.
const lockScanTimeout = 5 * time.Second

// A seenLock is one node's copy of a lock.
type seenLock struct {
	storedKey
	node int // index of the node that stores it
}

// findAnyLock scans the nodes until it sees a lock under n.prefix, other than a job claim. One copy
// is enough, because the other nodes may have lost theirs. If it sees none, it returns nil and the
// error of each incomplete scan.
func (n directNodes) findAnyLock(ctx context.Context, timeout time.Duration) (lock *seenLock, failures []string) {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	keys := matchingLocks(n.prefix, "*")
	holds, jobs := map[string]*seenLock{}, map[string]bool{} // by job
	var mu sync.Mutex                                        // guards lock, holds and jobs
	errs := cli.FanOut(len(n.all), func(i int) error {
		visit := func(k storedKey) {
			if !strings.HasPrefix(k.stored, n.prefix+k.shard.Tag) { // on a shard, the lock of another prefix
				return
			}
			kind := k.kind()
			mu.Lock()
			defer mu.Unlock()
			switch job, isHold := strings.CutSuffix(k.key, stored.JobHold); {
			case kind == keyRecord:
				jobs[stored.RecordOwner(k.key)] = true
			case kind == keyLease && isHold:
				holds[job] = &seenLock{k, i}
			case lock == nil && (kind == keyLease || kind == keyForeign || kind == keyReaders && k.hasReaders()):
				lock = &seenLock{k, i}
				cancel()
			}
		}
		err := n.onMasters(ctx, i, keys.routeKey, func(c server) error { return keys.read(ctx, c, visit) })
		if isConnectionError(err) && !time.Now().Before(deadline) {
			return fmt.Errorf("the scan did not finish within %v", timeout)
		}
		return err
	})
	if lock != nil {
		return lock, nil
	}
	for i, err := range errs {
		if err != nil {
			failures = append(failures, fmt.Sprintf("%s: %v", n.all[i], err))
		}
	}
	// An ordinary lock may be named like a job claim, so count a claim as a lock if no job record
	// goes with it. Skip it if its node's scan was incomplete, and so may have missed the record.
	for _, job := range slices.Sorted(maps.Keys(holds)) {
		if !jobs[job] && (errs == nil || errs[holds[job].node] == nil) {
			return holds[job], nil
		}
	}
	return nil, failures
}

// hasReaders reports whether k's value is a roster that lists at least one shared lease.
func (k storedKey) hasReaders() bool {
	r, _ := k.roster(stored.ReadersHeader)
	return len(r.Entries) > 0
}

// describe returns the key, and the holder's name if there is one.
func (l seenLock) describe() string {
	if _, name := describeToken(l.value); name != "" {
		return fmt.Sprintf("%s (held by %s)", quoteKey(l.key), name)
	}
	return quoteKey(l.key)
}

package admin

import (
	"bufio"
	"context"
	_ "embed" // for the script
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// deleteIfEqual is a script that deletes KEYS[1] if it still holds ARGV[1] and has a TTL.
const deleteIfEqual = `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PTTL', KEYS[1]) >= 0 and redis.call('DEL', KEYS[1]) or 0`

//go:embed freereaders.lua
var freeReaders string

const runningHolderWarning = `The holder may still be running. It notices the loss only when it renews the lock, after
a third of the TTL, or releases it; until then two processes may do the same work. If
possible, stop the holder and let the lock expire instead.
`

const missedNodesWarning = `Some nodes could not be freed. The holder may keep the lock if it reaches those nodes but
not all others, so check that it has stopped.
`

var (
	errNotFreed   = errors.New("nothing was freed")
	errNotHeld    = errors.New("the lock is not held")
	errNoQuorum   = errors.New("too few nodes replied to determine the holder")
	errNoExactKey = errors.New("key not found: give its full name, or set -prefix to the clients' KeyPrefix")
	errForeign    = errors.New("nothing was freed: the value is not a quorumlock lease and may be application data")
	errMarker     = errors.New("nothing was freed: the key is a marker, not a lock; deleting it while clients run can quarantine the nodes")
	errReserved   = errors.New("nothing was freed: the lock is not held, but reserved for a waiting client; the reservation expires by itself")
	errFairKey    = errors.New("nothing was freed: the key is a queue or the flag of Config.Fair, not a lock; it expires once no client waits")
	errShardKey   = errors.New("nothing was freed: the key is only one shard's copy of a lock")
	errStillHeld  = errors.New("the lock may still be held")
	errKeyReturns = fmt.Errorf("%w: the key keeps coming back; stop the holder", errStillHeld)
	errRestorable = fmt.Errorf("%w: a running holder can restore it from a node that was not freed; stop the holder, or retry when all nodes reply", errStillHeld)
)

// Free implements the free command, which force-releases a lock. Unless -yes is given,
// it reads a confirmation from standard input.
func Free(args []string, c cli.Console) (int, error) {
	s, err := parseFree(c.Program, args)
	s.warnings.Print(c)
	if err != nil {
		return 0, err
	}
	s.prefix.Warn(c)
	return s.runFree(os.Stdin, c), nil
}

// runFree runs the free command and returns its exit status.
func (s lockSettings) runFree(stdin io.Reader, c cli.Console) int {
	return cli.Run("", c, func(ctx context.Context, text io.Writer) (struct{}, error) {
		return struct{}{}, s.free(ctx, stdin, text)
	}, func(_ struct{}, err error, interrupted bool) int {
		switch {
		case interrupted:
			return cli.ExitInterrupted
		case err != nil:
			return cli.ExitFailure
		}
		return cli.ExitOK
	})
}

// fullKey returns the one key, with its prefix, that the argument s.key names. It does not depend on
// which keys exist: a second guess would free another lock once the intended one has gone.
func (s lockSettings) fullKey() string {
	key := unquoteKey(s.key)
	wasQuoted := key != s.key
	if !strings.HasPrefix(key, s.prefix.Text) { // the locks command prints keys with their prefix
		key = s.prefix.Text + key
	}
	// Other tools show a key with its shard's tag. The locks command escapes a key that contains one.
	if !wasQuoted && slices.ContainsFunc(s.nodes.all, func(n cli.Node) bool { return n.Shard.IsShard() }) {
		key, _ = stored.RemoveAnyTag(key)
	}
	return key
}

// checkUnambiguous returns an error if s.key, which names an existing lock or job, starts with the
// prefix and may name another one for a client, which prepends the prefix to every key.
// If too few nodes can tell, it writes their errors to text.
func (s lockSettings) checkUnambiguous(ctx context.Context, text io.Writer) error {
	key := unquoteKey(s.key)
	if s.prefix.Text == "" || !strings.HasPrefix(key, s.prefix.Text) {
		return nil
	}
	other := s.prefix.Text + key
	const advice = "give the full name of one, and -prefix ''"
	lock := findLocks(ctx, s.nodes, namedKeys(other), true)
	for _, l := range []lockList{lock, s.findJob(ctx, other, lock)} {
		if len(l.Locks)+len(l.Jobs) > 0 {
			return fmt.Errorf("both %s and %s exist: %s", quoteKey(key), quoteKey(other), advice)
		}
		if l.lacksQuorum() {
			fmt.Fprint(text, l.text())
			return fmt.Errorf("too few nodes replied to tell whether %s also means %s: retry, or %s", quoteKey(key), quoteKey(other), advice)
		}
	}
	return nil
}

// findLockOrJob reads key, or else the keys of a job with that name.
func (s lockSettings) findLockOrJob(ctx context.Context, key string) lockList {
	l := findLocks(ctx, s.nodes, namedKeys(key), true)
	if job := s.findJob(ctx, key, l); len(job.Jobs) > 0 {
		return job
	}
	return l
}

// findKey reads the lock or job named on the command line. If there is none, it suggests similar keys.
func (s lockSettings) findKey(ctx context.Context) lockList {
	key := s.fullKey()
	l := s.findLockOrJob(ctx, key)
	if l.empty() {
		patterns := []string{suffixPattern(unquoteKey(s.key))}
		if untagged, ok := stored.RemoveAnyTag(key); ok {
			patterns = append(patterns, escapeGlob(untagged))
		}
		l.findSimilar(ctx, s.nodes, patterns)
	}
	return l
}

// chooseLease returns what free should delete: the quorumlock lease, or the set of readers, that the
// most nodes store. It returns an error if there is none, or if a quorum stores a foreign value.
func (l lockList) chooseLease() (foundLock, error) {
	i := slices.IndexFunc(l.Locks, func(f foundLock) bool { return f.kind == keyLease || f.kind == keyReaders || f.Held })
	switch {
	case i >= 0 && !l.Locks[i].Foreign:
		return l.Locks[i], nil
	case slices.ContainsFunc(l.Locks, func(f foundLock) bool { return f.Foreign }):
		return foundLock{}, errForeign
	case l.lacksQuorum():
		return foundLock{}, errNoQuorum
	case slices.ContainsFunc(l.Locks, func(f foundLock) bool { return f.Reserved }):
		return foundLock{}, errReserved
	case !l.empty():
		return foundLock{}, errNoExactKey
	}
	return foundLock{}, errNotHeld
}

// countMissed returns the number of nodes that may still store lease after the free command has tried
// to delete it. errs holds each node's error from that attempt.
func (l lockList) countMissed(lease foundLock, errs []error) (missed int) {
	for i, err := range errs {
		if _, had := lease.ttlByNode[i]; err != nil && (had || l.Nodes[i].Error != "") {
			missed++
		}
	}
	return missed
}

// mayRemainHeld reports whether the key may still be held after free tried to delete lease, with errs by
// node: a quorum may still store lease, or the unreadable nodes may complete a quorum for another value.
func (l lockList) mayRemainHeld(lease foundLock, errs []error) bool {
	return l.countMissed(lease, errs) >= l.Quorum || slices.ContainsFunc(l.Locks, func(f foundLock) bool {
		return (f.token != lease.token || f.kind != lease.kind) && f.Uncertain
	})
}

// mayBeRestored reports whether the holder of lease can regain a quorum although deleteLease deleted
// it on freed nodes. If a node whose deletion failed confirms a renewal, the holder restores the key
// on the nodes that never had it, as it does after the failure of a minority.
func (l lockList) mayBeRestored(lease foundLock, freed int, errs []error) bool {
	for _, r := range lease.Readers {
		freed = min(freed, r.Votes)
	}
	return l.countMissed(lease, errs) > 0 && len(l.Nodes)-freed >= l.Quorum
}

// free shows the holder of s.key and, once confirmed, force-releases the lock or clears the job.
func (s lockSettings) free(ctx context.Context, stdin io.Reader, text io.Writer) error {
	if isMarkerKey(s.fullKey()) {
		return errMarker
	}
	l := s.findKey(ctx)
	// A client without Config.Fair may name a lock like a queue or the flag key, so reject such a
	// name only if no lock has it.
	exists := slices.ContainsFunc(l.Locks, func(f foundLock) bool { return f.kind != keyQueue })
	if !exists && !l.lacksQuorum() && isFairKey(s.fullKey()) {
		return errFairKey
	}
	if exists || len(l.Jobs) > 0 {
		if err := s.checkUnambiguous(ctx, text); err != nil {
			return err
		}
	}
	fmt.Fprint(text, l.text())
	if l.hasShardTags && len(l.Similar) == 0 {
		return errShardKey
	}
	if len(l.Jobs) > 0 {
		return s.clearJob(ctx, l, stdin, text)
	}
	lock, err := l.chooseLease()
	if errors.Is(err, errNoExactKey) && s.prefix.Text != "" { // a full name under another prefix is not enough
		return fmt.Errorf("key not found under the %v: give its full name and -prefix '', or set %s to the clients' KeyPrefix", s.prefix, s.prefix.Setting())
	}
	if errors.Is(err, errNotHeld) && strings.ContainsAny(s.key, "*?[") {
		return fmt.Errorf("%w; a key is not a pattern: to list the keys that match one, use locks -match", err)
	}
	if err != nil {
		return err
	}
	if !s.yes {
		fmt.Fprintf(text, "\n%s\nFree %s, held by %s? [y/N] ", runningHolderWarning, lock.QuotedKey, lock.holderText())
		if !readConfirmation(ctx, stdin) {
			return errNotFreed
		}
	}
	freed, settled, errs := s.deleteLease(ctx, l, lock)
	if freed > 0 {
		fmt.Fprintf(text, "freed on %d of %d nodes\n", freed, len(l.Nodes))
	}
	switch err := errors.Join(errs...); {
	case l.mayRemainHeld(lock, errs):
		return errors.Join(errStillHeld, err)
	case freed == 0 || lock.Votes-freed >= l.Quorum:
		return errors.Join(errors.New("the lease no longer holds the lock; another client may have acquired it"), err)
	case !settled:
		return errors.Join(errKeyReturns, err)
	case l.mayBeRestored(lock, freed, errs):
		return errors.Join(errRestorable, err)
	case l.countMissed(lock, errs) > 0:
		fmt.Fprint(text, missedNodesWarning)
	}
	return nil
}

// maxPasses limits how often deleteLease deletes a key that keeps coming back.
const maxPasses = 5

// deleteLease deletes lease on all nodes. A renewal can restore the key on one node before it is
// deleted on the next, so deleteLease repeats until a pass finds nothing; settled reports whether
// that happened. freed counts the nodes that had the lease. errs holds each node's error, after which
// that node is not tried again.
func (s lockSettings) deleteLease(ctx context.Context, l lockList, lease foundLock) (freed int, settled bool, errs []error) {
	had := make([]atomic.Bool, len(s.nodes.all))
	errs = make([]error, len(had))
	for pass := 0; pass < maxPasses && !settled; pass++ {
		var found atomic.Bool
		cli.FanOut(len(had), func(i int) error {
			if errs[i] != nil {
				return errs[i]
			}
			err := s.nodes.onMasters(ctx, i, lease.Key, func(c server) error {
				storedNames, err := c.locate(ctx, lease.Key)
				for _, name := range storedNames {
					n, err := lease.release(ctx, c.Client, name).Int()
					if err != nil {
						return err
					}
					if n > 0 {
						had[i].Store(true)
						found.Store(true)
					}
				}
				return err
			})
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", l.Nodes[i].Node, err)
			}
			return errs[i]
		})
		settled = !found.Load()
	}
	for i := range had {
		if had[i].Load() {
			freed++
		}
	}
	return freed, settled, errs
}

// release removes the lease or the readers of f from the key named stored on one server. The
// command's result is 1 if the key had any, and 0 otherwise.
func (f foundLock) release(ctx context.Context, c *redis.Client, storedName string) *redis.Cmd {
	if f.kind != keyReaders {
		return c.Eval(ctx, deleteIfEqual, []string{storedName}, f.token)
	}
	args := []any{stored.ReadersHeader}
	for _, r := range f.Readers {
		args = append(args, r.token)
	}
	return c.Eval(ctx, freeReaders, []string{storedName}, args...)
}

// readConfirmation reads a line from stdin and reports whether it is "y" or "yes". It
// returns false if ctx is done first.
func readConfirmation(ctx context.Context, stdin io.Reader) bool {
	line := make(chan string, 1)
	go func() { // the read cannot be interrupted, so this may run until exit
		text, _ := bufio.NewReader(stdin).ReadString('\n')
		line <- text
	}()
	select {
	case text := <-line:
		answer := strings.ToLower(strings.TrimSpace(text))
		return answer == "y" || answer == "yes"
	case <-ctx.Done():
		return false
	}
}

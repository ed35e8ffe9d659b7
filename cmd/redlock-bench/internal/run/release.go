package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/redlock"
)

// checkRelease tries a release if the preflight check found that the nodes deny its commands. If
// they reject it, no cycle could complete, so it closes the lockers and returns an error.
func (on *testbed) checkRelease(ctx context.Context) error {
	if on.checked.ReleaseFault == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, warmUpTimeout)
	defer cancel()
	if !rejectsRelease(ctx, on.lockers[0]) {
		return nil
	}
	cancel() // or Close would retry the release until the key expires
	for _, l := range on.lockers {
		l.Close(ctx)
	}
	on.lockers = nil
	return fmt.Errorf("too few nodes can release a lock\n%w", on.checked.ReleaseFault)
}

// rejectsRelease reports whether a release by l fails with an error reply. It tries several times,
// and holds the lock longer each time: a node that the acquire has not yet reached counts as
// released, which can hide the error.
func rejectsRelease(ctx context.Context, l peer.Locker) bool {
	for hold := time.Millisecond; hold < 300*time.Millisecond; hold *= 2 {
		lease, err := l.Acquire(ctx, fmt.Sprint("warm-up:", hold))
		if err != nil {
			return false // the load reports a persistent failure
		}
		clock.Sleep(ctx, clock.System{}, hold)
		failure, failed := errors.AsType[*redlock.AttemptError](lease.Release(ctx))
		if failed && slices.ContainsFunc(failure.Votes, isErrorReply) {
			return true
		}
	}
	return false
}

// isErrorReply reports whether v's node replied with an error, rather than failing to reply.
func isErrorReply(v redlock.Vote) bool { return errors.As(v.Err, new(redis.Error)) }

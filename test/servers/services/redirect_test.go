package services

import (
	"errors"
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
)

func TestBestEffortLeavesMasterThatRedirects(t *testing.T) {
	t.Parallel()
	s := startService(t, plainRedis)
	l := newLocker(t, s.nodes(), config("BestEffort"))
	lease, err := l.TryAcquire(t.Context(), "key")
	check(t, err)
	s.rejectOpenConnections("REDIRECT 127.0.0.1:6380")
	_, err = l.TryAcquire(t.Context(), "other")
	check(t, err)

	s.rejectOpenConnections("REDIRECT 127.0.0.1:6379")
	s.shard(0).Do("flushall")
	if err := lease.Release(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("Release of a key that the new master lacks: got %v, want ErrLost", err)
	}
}

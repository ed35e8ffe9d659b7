package services

import (
	"context"
	"errors"
	"maps"
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
)

// failAndClose makes an attempt that must fail with text, and closes its Locker.
func failAndClose(t *testing.T, s *service, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	l := newLocker(t, s.nodes(), config("BestEffort"))
	_, err := l.TryAcquire(ctx, "key")
	if !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("got %v, want ErrNoQuorum", err)
	}
	wantText(t, err, text)
	check(t, errors.Join(l.Close(ctx), ctx.Err()))
}

func TestAttemptIsUndoneIfProxyLosesItsReply(t *testing.T) {
	t.Parallel()
	for text, p := range map[string]profile{
		"ERR handle response, backend conn failure, EOF": codis,
		"ERR server connection close":                    predixy,
		"upstream failure":                               envoyWithoutInfo,
	} {
		t.Run(text, func(t *testing.T) {
			t.Parallel()
			s := startService(t, p)
			s.lostSet.Store(&text)
			failAndClose(t, s, text)
			if s.shard(0).Calls("set") == 0 {
				t.Error("setup: the SET did not reach the shard")
			}
			if keys := s.shard(0).Do("keys", "*"); keys != "[]" {
				t.Errorf("left: %s", keys)
			}
		})
	}
}

// Releases are rejected too, so Close would wait for one that was thought necessary.
func TestRejectedSetNeedsNoRelease(t *testing.T) {
	t.Parallel()
	for text, p := range map[string]profile{
		"ERR unfamiliar error":                                          plainRedis,
		"ERR no server connection avaliable":                            predixy,
		"OOM command not allowed when used memory > 'maxmemory'.":       codis,
		"NOPERM User default has no permissions to access the 'k' key.": codis,
	} {
		t.Run(text, func(t *testing.T) {
			t.Parallel()
			blocked := map[string]string{"SET": text, "EVAL": text, "EVALSHA": text}
			maps.Copy(blocked, p.blocked)
			p.blocked = blocked
			failAndClose(t, startService(t, p), text)
		})
	}
}

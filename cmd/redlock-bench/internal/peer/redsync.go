package peer

import (
	"context"
	"errors"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis"
	pool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"
)

var redsyncLibrary = Library{
	Name: "redsync", Title: "redsync", Module: "github.com/go-redsync/redsync/v4", pooled: true,
	Setup: "defaults: expiry 8s, 32 attempts 50-250ms apart, repeated until acquired; a go-redis client per node, with " + poolSetup,
	Does:  []string{"a quorum of nodes"},
	DoesNot: []string{
		"fencing tokens", "renewal", "loss notification", "fairness", "a timeout for Unlock",
		"progress while a node hangs (it waits for all nodes)", "quarantine of restarted nodes",
	},
	open: func(s Site) (Locker, error) { return openRedsync(s) },
}

var redsyncFailFastLibrary = Library{
	Name: "redsync-failfast", Title: "redsync, fail-fast", Module: redsyncLibrary.Module, pooled: true,
	Setup: "redsync's settings, plus WithFailFast(true)",
	Does:  []string{"a quorum of nodes", "calls return as soon as a majority agrees"},
	DoesNot: []string{
		"fencing tokens", "renewal", "loss notification", "fairness", "a bound on goroutines while a node hangs", "quarantine of restarted nodes",
	},
	open: func(s Site) (Locker, error) { return openRedsync(s, redsync.WithFailFast(true)) },
}

// redsyncLocker adapts redsync to [Locker].
type redsyncLocker struct {
	*redsync.Redsync
	prefix  string            // prepended to every key
	options []redsync.Option  // for each new mutex
	clients []*goredis.Client // one per node, kept for Close
}

// openRedsync returns a Locker that uses redsync on all nodes of s, with options for each mutex.
func openRedsync(s Site, options ...redsync.Option) (Locker, error) {
	l := &redsyncLocker{prefix: s.Prefix, options: options}
	if s.TTL > 0 {
		l.options = append(l.options, redsync.WithExpiry(s.TTL))
	}
	var pools []redis.Pool
	for i := range s.URLs {
		c, err := s.newClient(i)
		if err != nil {
			return nil, errors.Join(err, l.Close(context.Background()))
		}
		l.clients, pools = append(l.clients, c), append(pools, pool.NewPool(c))
	}
	l.Redsync = redsync.New(pools...)
	return l, nil
}

// Acquire waits for key until ctx is done, starting over whenever redsync exhausts its attempts.
func (l *redsyncLocker) Acquire(ctx context.Context, key string) (Lease, error) {
	m := l.NewMutex(l.prefix+key, l.options...)
	for {
		err := m.LockContext(ctx)
		if err == nil {
			return (*redsyncMutex)(m), nil
		}
		if ctx.Err() != nil {
			return nil, errors.Join(ctx.Err(), err)
		}
	}
}

func (l *redsyncLocker) Close(context.Context) error {
	var errs []error
	for _, c := range l.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// redsyncMutex adapts a locked redsync.Mutex to [Lease].
type redsyncMutex redsync.Mutex

func (m *redsyncMutex) Release(ctx context.Context) error {
	ok, err := (*redsync.Mutex)(m).UnlockContext(ctx)
	if ok {
		return nil // released on a majority; ignore errors from the other nodes
	}
	return errors.Join(errors.New("redsync: release not confirmed by a quorum"), err)
}

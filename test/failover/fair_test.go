package failover

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestNotificationsResumeAfterSentinelFailover(t *testing.T) {
	ctx := scenario(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{Args: anyLag})
	checkNotificationsResume(ctx, t, g, func(old *redisproc.Server) { must(t, old.Kill()) })
}

// The old master keeps the subscription open, but the new one does not count it.
func TestNotificationsResumeAfterClusterFailover(t *testing.T) {
	ctx := scenario(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{NodeTimeout: never})
	checkNotificationsResume(ctx, t, c, func(old *redisproc.Server) {
		replicas, err := c.Replicas(ctx, old)
		must(t, err)
		must(t, connect(t, replicas[0]).ClusterFailover(ctx).Err())
	})
}

// checkNotificationsResume checks that a reader's release wakes a writer that does not
// poll, before and after a failover.
func checkNotificationsResume(ctx context.Context, t *testing.T, d deployment, failOver func(old *redisproc.Server)) {
	cfg, nodes := fencedConfig(), bothWays(t, d)
	cfg.Fair, cfg.TTL = true, cfg.MaxTTL
	provision(ctx, t, cfg, nodes["url"])
	reader := newLocker(t, cfg, nodes["url"])
	cfg.Backoff = func(int) time.Duration { return time.Hour }
	writer := newLocker(t, cfg, nodes["client"])

	handOver := func(master *redisproc.Server) func() error {
		admin := connect(t, master)
		return func() error {
			// The writer does not refresh its entry, so a longer wait is useless.
			ctx, cancel := context.WithTimeout(ctx, node.WaitTime)
			defer cancel()
			held, err := reader.TryAcquireShared(ctx, "k")
			if err != nil {
				return err
			}
			held.KeepAlive()
			var releasing sync.WaitGroup
			defer releasing.Wait()
			releasing.Go(func() {
				for pause(ctx, 5*time.Millisecond) {
					if admin.Exists(ctx, node.QueueKey(prefix+"k")).Val() == 1 && len(admin.PubSubChannels(ctx, "quorumlock:*").Val()) > 0 {
						break
					}
				}
				held.Release(t.Context())
			})
			err = writer.Do(ctx, "k", func(context.Context, *redlock.Lease) error { return nil })
			if err == nil && len(admin.PubSubChannels(ctx, "quorumlock:*").Val()) == 0 {
				return errors.New("the master has no subscriber")
			}
			return err
		}
	}
	old := d.master(ctx, t, nil)
	poll.NoError(ctx, t, handOver(old))
	failOver(old)
	poll.NoError(ctx, t, handOver(d.master(ctx, t, old)))
}

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// waitContext returns a context that limits one wait to half a minute.
func waitContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestUserMayUseEveryFeature(t *testing.T) {
	pods := []*pod{startPod(t), startPod(t), startPod(t)}
	nodes, err := redlock.ParseNodes(nodeList(t, pods...))
	if err != nil {
		t.Fatal(err)
	}
	for features := range 4 {
		cfg := patientConfig()
		cfg.Fenced, cfg.Fair = features&1 != 0, features&2 != 0
		cfg.KeyPrefix = fmt.Sprint(features, ":")
		t.Run(fmt.Sprintf("Fenced=%t,Fair=%t", cfg.Fenced, cfg.Fair), func(t *testing.T) {
			checkLocking(t, cfg, pods)
			checkAudit(t, cfg, nodes)
		})
	}
	for _, fair := range []bool{false, true} {
		cfg := patientConfig()
		cfg.BestEffort, cfg.Fenced, cfg.Fair = true, false, fair
		cfg.KeyPrefix = fmt.Sprint("best-effort-", fair, ":")
		t.Run(fmt.Sprintf("BestEffort,Fair=%t", fair), func(t *testing.T) {
			checkLocking(t, cfg, pods)
			checkAudit(t, cfg, nodes)
		})
	}
}

// checkLocking acquires, extends and releases a lock that another Locker wants.
func checkLocking(t *testing.T, cfg redlock.Config, pods []*pod) {
	t.Helper()
	ctx := t.Context()
	lease, err := dial(t, cfg, pods...).TryAcquire(ctx, "key")
	if err != nil {
		t.Fatal(err)
	}
	if fenced := lease.Fence() != 0; fenced != cfg.Fenced {
		t.Errorf("the fencing token is %v", lease.Fence())
	}
	rival := dial(t, cfg, pods...)
	if _, err := rival.TryAcquire(ctx, "key"); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("second TryAcquire: %v, want ErrHeld", err)
	}
	if err := errors.Join(lease.Extend(ctx, cfg.TTL), lease.Release(ctx)); err != nil {
		t.Fatal(err)
	}
	poll.NoError(waitContext(t), t, func() error {
		_, err := rival.TryAcquire(ctx, "key")
		return err
	})
}

// checkAudit waits until all nodes vote and Audit has only notes.
func checkAudit(t *testing.T, cfg redlock.Config, nodes []redlock.Node) {
	t.Helper()
	poll.NoError(waitContext(t), t, func() error {
		report, err := redlock.Audit(t.Context(), nodes, cfg)
		if err != nil {
			return err
		}
		serious := slices.DeleteFunc(report.Findings, func(f redlock.Finding) bool { return f.Severity == redlock.Note })
		if report.Voters != len(nodes) || len(serious) > 0 {
			return fmt.Errorf("%d voters: %q", report.Voters, serious)
		}
		return nil
	})
}

func TestReleaseNotifiesFairWaiter(t *testing.T) {
	p, cfg := startPod(t), patientConfig()
	cfg.Fair = true
	admin := p.client(t, password)
	held, err := dial(t, cfg, p).Acquire(t.Context(), "key")
	if err != nil {
		t.Fatal(err)
	}

	cfg.Backoff = func(int) time.Duration { return time.Hour } // never poll
	waiter := dial(t, cfg, p)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	var waitErr error
	waiting.Go(func() { _, waitErr = waiter.Acquire(ctx, "key") })
	poll.NoError(waitContext(t), t, func() error {
		if len(admin.PubSubChannels(ctx, "quorumlock:*").Val()) == 0 {
			return errors.New("the waiter has not subscribed")
		}
		return admin.Get(ctx, node.QueueKey("key")).Err()
	})

	if err := held.Release(ctx); err != nil {
		t.Fatal(err)
	}
	waiting.Wait()
	if waitErr != nil {
		t.Errorf("the waiter was not notified: %v", waitErr)
	}
}

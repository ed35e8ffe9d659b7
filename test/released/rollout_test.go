package released

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/released/past"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// buildVersions builds redlock from the working tree and from the latest release.
func buildVersions(t *testing.T) (current, released executable) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	return newExecutable(build(t, "../../cmd/redlock")),
		newExecutable(build(t, filepath.Join(past.Checkout(t), "cmd/redlock"), "GOWORK=off"))
}

// One version holds a lock when the other first uses the nodes, which nobody has prepared.
func TestRolloutAndRollbackKeepOneHolder(t *testing.T) {
	current, released := buildVersions(t)
	for name, test := range map[string]struct{ first, second executable }{
		"rollout":  {released, current},
		"rollback": {current, released},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			urls := startNodes(t, 3)
			first, second := test.first.on(urls...), test.second.on(urls...)
			const exec = "exec -ttl 15s -max-ttl 15s" // shortens the quarantines

			holder := first.start(t, exec+" -wait 1m job -- sh -c", runUntilStopped)
			holder.awaitOutput(t, "started")
			second.check(t, 0, exec+" -wait 1m other -- true")
			second.check(t, 75, exec+" job -- sh -c", mustNotRun)
			holder.checkExit(t, syscall.SIGTERM, 128+int(syscall.SIGTERM)) // it has not lost the lock

			holder = second.start(t, exec+" -wait 1m job -- sh -c", runUntilStopped)
			holder.awaitOutput(t, "started")
			first.check(t, 75, exec+" job -- sh -c", mustNotRun)
			holder.checkExit(t, syscall.SIGTERM, 128+int(syscall.SIGTERM))
		})
	}
}

// On a Cluster of one member, plain and cluster clients name their locks differently.
func TestMixedVersionsAdmitOneKindOfClient(t *testing.T) {
	redisproc.RequireStrict(t)
	current, released := buildVersions(t)
	t.Run("current plain client first", func(t *testing.T) {
		addr := startCluster(t)
		plain := mark(t, []string{scene.PlainURL(addr)}, "")
		holder := current.on(plain...).start(t, "exec -wait 1m job -- sh -c", runUntilStopped)
		holder.awaitOutput(t, "started")
		checkExecRefused(t, released.on(scene.ShardURL(addr)), "plain clients use this Cluster")
		released.on(plain...).check(t, 75, "exec job -- sh -c", mustNotRun)
		holder.checkExit(t, syscall.SIGTERM, 128+int(syscall.SIGTERM))
	})
	t.Run("released cluster client first", func(t *testing.T) {
		addr := startCluster(t)
		old := released.on(scene.ShardURL(addr))
		old.check(t, 0, "init -unused")
		checkExecRefused(t, current.on(scene.PlainURL(addr)), "cluster clients use this Cluster")
		// The refused client has left the markers alone.
		old.check(t, 0, "exec -wait 0 job -- true")
		current.on(scene.ShardURL(addr)).check(t, 0, "exec -wait 0 job -- true")
	})
}

// checkExecRefused checks that exec reports an outage with the given reason. It retries after
// any other outage, as [executable.check] does.
func checkExecRefused(t *testing.T, r executable, reason string) {
	t.Helper()
	poll.UntilWithBackoff(t, "exec to report that "+reason, func() bool {
		cmd := r.command(guarded(t), "exec job -- sh -c", mustNotRun)
		out, err := cmd.CombinedOutput()
		if got := exitStatus(t, cmd, err); got != 69 {
			t.Fatalf("%q: status %d, want 69\n%s", cmd.Args[1:], got, out)
		}
		return strings.Contains(string(out), reason)
	})
}

func TestMixedVersionsSkipEachOthersTicks(t *testing.T) {
	current, released := buildVersions(t)
	urls := mark(t, startNodes(t, 3), "")
	current, released = current.on(urls...), released.on(urls...)
	const tick = "exec -max-ttl 1h -at-least 1h "
	current.check(t, 0, tick+"-wait 1m a -- true")
	released.check(t, 75, tick+"-durable -wait 1m a -- sh -c", mustNotRun)
	released.check(t, 0, tick+"-durable -wait 1m b -- true")
	current.check(t, 75, tick+"-wait 1m b -- sh -c", mustNotRun)
	for _, url := range urls {
		newClient(t, url).Del(t.Context(), "quorumlock:marker")
	}
	current.check(t, 75, tick+"-wait 10s b -- sh -c", mustNotRun) // all nodes are quarantined
}

func TestBothVersionsSkipJobThatTheOtherHasRun(t *testing.T) {
	current, released := buildVersions(t)
	urls := startNodes(t, 3)
	mark(t, urls, "")
	versions := []executable{current.on(urls...), released.on(urls...)}
	for i, runner := range versions {
		for _, flag := range []string{"-every", "-at-least"} {
			line := fmt.Sprintf("exec -wait 1m %s 24h job%[1]s%d --", flag, i)
			runner.check(t, 0, line+" sleep 0.1")
			versions[1-i].check(t, 75, line+" sh -c", mustNotRun)
		}
	}
	// The latest release restores a lost copy with the run's duration.
	const key = "job-every0:quorumlock:success"
	node := newClient(t, urls[0])
	node.Del(t.Context(), key)
	poll.Until(t, "the record's repair", func() bool {
		versions[1].check(t, 75, "exec -wait 1m -every 24h job-every0 -- sh -c", mustNotRun)
		return regexp.MustCompile(` \d{3,}ms `).MatchString(node.Get(t.Context(), key).Val())
	})
}

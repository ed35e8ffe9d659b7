//go:build unix

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

var evicting = []string{"--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"}

// checkBestEffortModes runs a command in each mode. While it runs, or after it for a job, a
// second call must be turned away.
func (h *host) checkBestEffortModes(flags string) {
	h.Helper()
	run := "redlock exec -best-effort " + flags + " "
	for _, line := range []string{
		"plain -- RUN plain",
		"-wait 1m wait -- RUN wait",
		"-fair -wait 1m fair -- RUN -fair fair",
		"-shared shared -- RUN -shared shared -- RUN -fair shared",
		"-slots 2 slots -- RUN -slots 2 slots -- RUN -slots 2 slots",
		"-at-least 1h once -- true && RUN -at-least 1h once",
		"-every 1h ensure -- true && RUN -every 1h ensure",
	} {
		h.check(run+strings.ReplaceAll(line, "RUN ", run)+` -- echo ran; echo "status $?"`, 0, "status 75\n")
	}
}

func TestExecWithBestEffortLocksOnNewCache(t *testing.T) {
	h := newUnusedHost(t, redisproc.Options{Args: evicting})
	h.check(`redlock exec -best-effort k -- sh -c 'echo $REDLOCK_KEY $REDLOCK_FENCE'`, 0, "k 0\n")
	if keys, err := h.client(0).Keys(t.Context(), "*marker").Result(); len(keys) > 0 || err != nil {
		t.Errorf("got the keys %q, %v; want no marker", keys, err)
	}
	h.check(`redlock exec k -- true`, exitNoQuorum, "-best-effort")
}

func TestExecWithBestEffortExcludesInEveryMode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	newUnusedHost(t, redisproc.Options{Args: evicting}).checkBestEffortModes("")
}

func TestExecWithBestEffortLocksOnGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	sentinel, err := redisproc.StartSentinelGroup(t.Context(), redisproc.SentinelOptions{Replicas: -1, DownAfter: time.Hour, Args: evicting})
	h.must(err)
	defer sentinel.Close()
	cluster, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute, Args: evicting})
	h.must(err)
	defer cluster.Close()
	h.checkBestEffortModes("-nodes 'redis+sentinel://" + sentinel.SentinelAddrs()[0] + "?dial_timeout=1m&master_name=" + sentinel.MasterName() + "'")
	h.checkBestEffortModes("-nodes 'redis+cluster://" + cluster.Addrs()[0] + "?dial_timeout=1m' -prefix '{l}:'")
	h.checkBestEffortModes("-nodes 'redis+cluster://" + cluster.Addrs()[0] + "?dial_timeout=1m&shards=3'")
}

func TestExecWithBestEffortStopsEarlierHolderAfterFlush(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newUnusedHost(t, redisproc.Options{})
	first := h.start(`exec redlock exec -best-effort k -- sh -c 'echo $$ >held; ` + linger + `'`)
	h.awaitNumber("held")
	for i := range h.servers {
		c := h.client(i)
		poll.Until(h, "the lock on every node", func() bool { return c.Exists(t.Context(), "k").Val() == 1 })
	}
	for i := range h.servers {
		h.must(h.client(i).FlushAll(t.Context()).Err())
	}
	h.check(`redlock exec -best-effort -wait 1m k -- echo ran`, 0, "ran\n")
	first.check(exitLost, "terminated the command")
	if out := first.output.String(); strings.Contains(out, "quarantine") {
		t.Errorf("got %q, want no mention of a quarantine", out)
	}
}

package failover

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/tools/command"
)

// guideCommand returns the redlock command in docs/production.md. The page's REDLOCK_PREFIX
// becomes a flag, because parallel tests cannot set the environment.
func guideCommand(t *testing.T) string {
	page, err := os.ReadFile("../../docs/production.md")
	must(t, err)
	args := regexp.MustCompile(`(?m)^export REDLOCK_PREFIX=(\S+) .*\nredlock (.*)`).FindAllSubmatch(page, -1)
	if len(args) != 1 {
		t.Fatalf("the page has the commands %q, want only doctor", args)
	}
	return fmt.Sprintf("%s -prefix %s", args[0][2], args[0][1])
}

// The user starts a client without preparing the servers. No message suggests a way around the wait.
func TestProductionGuideNeedsNoInit(t *testing.T) {
	ctx := scenario(t)
	s := startServer(t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{DownAfter: never, Args: minReplicas(10)})
	c := startCluster(ctx, t, redisproc.ClusterOptions{NodeTimeout: 15 * time.Second, Args: partialCoverage})
	sentinelClient, clusterClient := g.newClient(), c.newClient()
	t.Cleanup(func() { sentinelClient.Close(); clusterClient.Close() })
	three := startServer(t).Addr() + "," + startServer(t).Addr() + "," + startServer(t).Addr()

	type setup struct {
		url    string
		client redis.UniversalClient // nil for Dial
		nodes  int
	}
	subtests(t, map[string]setup{
		"One Redis":                     {s.Addr(), connect(t, s), 1},
		"Sentinel or a managed primary": {g.url(), sentinelClient, 1},
		"Cluster":                       {c.url() + "&shards=3", clusterClient, 3},
		"Three nodes":                   {three, nil, 3},
	}, func(t *testing.T, _ string, d setup) {
		open := func(cfg redlock.Config) *redlock.Locker {
			if d.client == nil {
				return newLocker(t, cfg, parseNodes(t, d.url)...)
			}
			l, err := redlock.Open(d.client, cfg)
			must(t, err)
			t.Cleanup(func() { closeLocker(l) })
			return l
		}
		check := func(args string, status int, want string) {
			t.Helper()
			text := command.Check(t, status, want, append(strings.Fields(args), "-node-timeout", "2s", "-nodes", d.url)...)
			if strings.Contains(text, "unused") {
				t.Errorf("%s mentions -unused: %s", args, text)
			}
		}
		doctor := guideCommand(t)
		cfg := redlock.Config{BestEffort: true, KeyPrefix: "lock:", NodeTimeout: patientConfig().NodeTimeout}
		check(doctor+" -best-effort", command.ExitOK, "verdict: fine")
		must(t, open(cfg).TryDo(ctx, "k", doNothing))

		check(doctor, command.ExitOK, "the first client with this key prefix will wait 32s")
		cfg.BestEffort = false
		l := open(cfg)
		err := l.TryDo(ctx, "k", doNothing)
		wantText(t, err, "quarantined for", "this ends by itself")
		if strings.Contains(fmt.Sprint(err), "init") {
			t.Errorf("the error mentions init: %v", err)
		}
		waitForVoters(ctx, t, l, d.nodes)
		lockOnce(ctx, t, l)
		check(doctor, command.ExitOK, "verdict: fine")
	})
}

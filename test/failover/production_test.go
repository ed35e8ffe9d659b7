package failover

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// guideCommands returns the arguments of the redlock commands in a section of
// docs/production.md.
func guideCommands(t *testing.T, heading string) (args [][]string) {
	page, err := os.ReadFile("../../docs/production.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile(`(?m)^redlock (.*)`).FindAllStringSubmatch(section, -1) {
		args = append(args, strings.Fields(m[1]))
	}
	if len(args) != 2 {
		t.Fatalf("section %q has the commands %q, want init and doctor", heading, args)
	}
	return args
}

// The user starts a client too early, follows its error, and starts it again.
func TestProductionGuideEndsFirstQuarantine(t *testing.T) {
	skipIfShort(t)
	requireStrict(t)
	ctx := testContext(t)
	s := startServer(ctx, t)
	g := startSentinels(ctx, t, redisproc.SentinelOptions{DownAfter: never, Args: minReplicas(10)})
	c := startCluster(ctx, t, redisproc.ClusterOptions{NodeTimeout: 15 * time.Second, Args: partialCoverage})
	clusterClient := c.newClient()
	t.Cleanup(func() { clusterClient.Close() })
	three := startServer(ctx, t).Addr() + "," + startServer(ctx, t).Addr() + "," + startServer(ctx, t).Addr()

	for heading, d := range map[string]struct {
		url   string
		nodes []redlock.Node
	}{
		"One Redis":                     {s.Addr(), []redlock.Node{redlock.FromClient(connect(t, s))}},
		"Sentinel or a managed primary": {g.url(), []redlock.Node{fromClient(t, g.newClient())}},
		"Cluster":                       {c.url() + "&shards=3", redlock.FromShards(clusterClient)},
		"Three nodes":                   {three, parseNodes(t, three)},
	} {
		t.Run(heading, func(t *testing.T) {
			cfg := redlock.Config{Strict: true, KeyPrefix: "lock:", NodeTimeout: patientConfig().NodeTimeout}
			early := newLocker(t, cfg, d.nodes...)
			eventually(ctx, t, func() error {
				_, err := early.TryAcquire(ctx, "early")
				if err == nil {
					t.Fatal("locked without a quarantine that names init -unused")
				}
				if strings.Contains(err.Error(), `prefix "lock:" and none holds a lock, run "redlock init -unused"`) {
					return nil
				}
				return err
			})
			closeLocker(early)
			for _, args := range guideCommands(t, heading) {
				commands.Check(t, cli.ExitOK, "", append(args, "-nodes", d.url)...)
			}
			_, err := newLocker(t, cfg, d.nodes...).TryAcquire(ctx, "k")
			must(t, err)
		})
	}
}

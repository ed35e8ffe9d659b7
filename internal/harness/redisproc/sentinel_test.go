package redisproc

import (
	"testing"
	"time"
)

func TestSentinelGroupFailsOver(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]SentinelOptions{
		"default": {},
		"secured": {TLS: true, Password: "p@:/", SentinelPassword: "c", Args: []string{"--min-replicas-to-write", "1"}},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := groupContext(t)
			began := time.Now()
			g, err := StartSentinelGroup(ctx, o)
			must(t, err)
			defer g.Close()
			t.Logf("start-up took %v", time.Since(began))
			for _, s := range g.Sentinels() {
				r := mustDo(ctx, t, s, "SENTINEL", "MASTER", g.MasterName())
				if r.field("num-slaves") != "2" || r.field("num-other-sentinels") != "2" {
					t.Errorf("%s does not know the whole group: %v", s.Addr(), r)
				}
			}
			old, err := g.Master(ctx)
			must(t, err)
			if o.TLS {
				checkSecured(ctx, t, old, g.TLSConfig())
				checkSecured(ctx, t, g.Sentinels()[0], g.TLSConfig())
			}
			mustDo(ctx, t, old, "SET", "k", "v")
			must(t, waitSynced(ctx, old, g.Members()[1:]))

			must(t, old.Kill())
			began = time.Now()
			master, err := g.WaitNewMaster(ctx, old)
			must(t, err)
			t.Logf("failover took %v", time.Since(began))

			must(t, master.Restart(ctx, Keep))
			if role := mustDo(ctx, t, master, "INFO", "replication").info("role"); role != "master" {
				t.Errorf("the new master has role %q after a restart", role)
			}
			if got := mustDo(ctx, t, master, "GET", "k").text; got != "v" {
				t.Errorf("the new master has %q, want v", got)
			}
			must(t, g.Sentinels()[0].Restart(ctx, Keep))
			if got, err := g.Master(ctx); got != master {
				t.Errorf("the master changed when a sentinel restarted: %v", err)
			}
		})
	}
}

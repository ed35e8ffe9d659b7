package run

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// Lockers that wait for each other make the nodes store queues and the flag.
func TestFairRunIsCleanAndDeletesItsKeys(t *testing.T) {
	const basic = "on >secret ~redlock-bench:* +set +get +mget +del +pttl +pexpire +eval +evalsha +info +client +exists +time +scan +unlink"
	for name, rules := range map[string]string{"polling": basic, "notified": basic + " +publish +subscribe &quorumlock:*"} {
		t.Run(name, func(t *testing.T) {
			redisproc.RequireStrict(t) // older servers have no channel rules
			clients, urls := redisproc.StartRedis(t)
			for i, c := range clients {
				if err := c.ACLSetUser(t.Context(), "locker", strings.Fields(rules)...).Err(); err != nil {
					t.Fatal(err)
				}
				urls[i] = strings.Replace(urls[i], "//", "//locker:secret@", 1)
			}
			s, text := testSession(t, strings.Join(urls, ","), "-fair", "-fenced", "-durable")
			s.lockers = 4
			r, err := s.run(t.Context())
			wantClean(t, r, err, text.String(), 80)
			if !r.Settings.Fair || !strings.Contains(text.String(), ", fair") {
				t.Errorf("the report does not mention -fair:\n%s", text)
			}
			for _, c := range clients {
				if keys := c.Keys(t.Context(), "*").Val(); len(keys) > 0 {
					t.Errorf("keys left: %q", keys)
				}
			}
		})
	}
}

func TestFairDrillSurvivesKilledMinority(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.Require(t)
	d, text := testDrill(t, "-fair", "-fenced", "-durable", "-nodes", "spawn:3", "-d", "1h", "-fault", "kill:minority@200ms")
	d.open = func(urls []string, cfg redlock.Config) (peer.Locker, error) {
		if !cfg.Fair {
			t.Error("Config.Fair is not set")
		}
		return patientLocker(urls, cfg)
	}
	r, err := d.run(stopAfter(t, &d, text, ": PING is not answered"))
	wantCleanDrill(t, r, err, text.String())
	if r.Outcome.Minority.Grants == 0 || r.Check.Fenced != r.Check.Holds {
		t.Errorf("want fenced grants, some of them during the fault:\n%s", text)
	}
}

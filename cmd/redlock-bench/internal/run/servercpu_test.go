package run

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestRunReportsCPUOfServersThatShowIt(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	if err := clients[1].Do(t.Context(), "acl", "setuser", "default", "-info").Err(); err != nil {
		t.Fatal(err)
	}
	s, text := testSession(t, strings.Join(urls, ","), "-best-effort", "-rate", "70") // the first phase takes over a second
	r, err := s.run(t.Context())
	wantClean(t, r, err, text.String(), 80)
	got := r.Phases[0].ServerCPU
	if len(got) != 2 || got[0].Node != "n1" || got[1].Node != "n3" || got[0].Cores <= 0 || !strings.Contains(text.String(), "of one core: n1 ") {
		t.Errorf("got %+v, want the load of n1 and n3:\n%s", got, text)
	}
}

func TestCPUOfReplacedServerIsUnknown(t *testing.T) {
	t.Parallel()
	_, urls := redisproc.StartRedis(t)
	on := testbed{Cluster: &cluster.Cluster{URLs: urls[:2]}}
	on.checked.Nodes = make([]cluster.NodeState, 2)
	before := on.readCPU(t.Context())
	urls[0], urls[1] = urls[1], urls[0] // at least one reading grows
	if got := on.loadSince(t.Context(), before, time.Minute); got != nil {
		t.Errorf("got %+v", got)
	}
}

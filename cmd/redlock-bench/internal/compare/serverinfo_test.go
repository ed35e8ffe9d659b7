package compare

import (
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

func TestGrowthIsUnknownUnlessComplete(t *testing.T) {
	low, high := serverInfo{"run_id": "a", "n": "1"}, serverInfo{"run_id": "a", "n": "3.5"}
	for name, test := range map[string]struct {
		from, to serverInfo
		want     float64
	}{
		"healthy":         {low, high, 5},
		"down throughout": {nil, nil, 2.5},
		"went down":       {low, nil, unknown},
		"came back":       {nil, high, unknown},
		"denied":          {serverInfo{}, serverInfo{}, unknown},
		"reset":           {high, low, unknown},
		"restarted":       {low, serverInfo{"run_id": "b", "n": "9"}, unknown},
		"infinite":        {low, serverInfo{"run_id": "a", "n": "inf"}, unknown},
	} {
		if got := growth([]serverInfo{low, test.from}, []serverInfo{high, test.to}, "n"); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
	if got := growth([]serverInfo{low}, []serverInfo{low}, "n"); got != unknown {
		t.Errorf("constant counter: got %v, want unknown", got)
	}
}

func TestMeterReadsServerCPUFromInfo(t *testing.T) {
	var m meter
	var servers []*redisproc.TestServer
	for range 3 {
		s := redisproc.StartForTest(t, redisproc.Options{})
		s.Do("acl", "setuser", "bench", "on", ">secret", "+info")
		d, err := cluster.NewClient("redis://bench:secret@"+s.Addr(), redisaddr.Certificates{})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		servers = append(servers, s)
		m.servers = append(m.servers, d)
	}
	measure := func() part {
		from := reading{spawned: unknown, servers: m.serversBefore(t.Context())}
		servers[2].Do("eval", "for i = 1, 3e6 do end", 0)
		to := reading{spawned: unknown, servers: m.serversAfter(t.Context())}
		return costOf(from, to, 1)
	}
	if cost := measure(); cost["server_cpu_us"] == nil || cost["server_commands"] != 1.0 {
		t.Errorf("healthy servers: got %v, want CPU time and one command", cost)
	}
	if err := servers[0].Stop(); err != nil {
		t.Fatal(err)
	}
	m.down = []int{0}
	if cost := measure(); cost["server_cpu_us"] == nil || cost["server_commands"] != 1.0 {
		t.Errorf("one server hangs: got %v, want CPU time and one command", cost)
	}
	m = meter{servers: m.servers[1:]}
	servers[1].Do("acl", "setuser", "bench", "-info")
	if cost := measure(); cost["server_cpu_us"] != nil {
		t.Errorf("one server denies INFO: got %v, want no CPU time", cost)
	}
}

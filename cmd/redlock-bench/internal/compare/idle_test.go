package compare

import (
	"errors"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestIdleModeReportsCPUOnce(t *testing.T) {
	c, stdout, stderr := runComparison(t, "-nodes", "embedded:3", "-modes", "idle", "-with", "quorumlock,redsync", "-leases", "8", "-reps", "2")
	if len(c.Measurements) != 1 || c.Measurements[0].Who != "quorumlock" || c.Measurements[0].Figures == nil {
		t.Fatalf("got %+v, want one measurement of quorumlock", c.Measurements)
	}
	r := c.Scenes[0].Rows[0]
	if cores, is := r.Figures["idle_cores"]; !is || cores.Median < 0 || r.problems() != "" {
		t.Errorf("got %+v, want idle_cores and no problems", r)
	}
	if !regexp.MustCompile(`8\.00 +quorumlock .* \d\.\d{4} +0\n`).MatchString(stdout) || !strings.Contains(stderr, " cores, 0 lost") {
		t.Errorf("want cores with four decimals and no lost leases:\n%s%s", stdout, stderr)
	}
}

func TestIdleTTLOutlastsMeasurement(t *testing.T) {
	s, err := parseCompare(strings.Fields("-modes idle -leases 1,1000000 -d 10m"))
	if err != nil {
		t.Fatal(err)
	}
	for _, sc := range s.scenarios() {
		if least := sc.WarmUp + sc.Length + time.Duration(sc.Leases)*100*time.Microsecond; sc.TTL <= least {
			t.Errorf("%s: TTL is %v, want more than %v", sc.Name, sc.TTL, least)
		}
	}
}

func TestForEachLease(t *testing.T) {
	for _, n := range []int{1, idleWorkers, 3*idleWorkers + 1} {
		calls := make([]atomic.Int32, n)
		err := forEachLease(n, func(i int) error { calls[i].Add(1); return nil })
		for i := range calls {
			if got := calls[i].Load(); err != nil || got != 1 {
				t.Fatalf("lease %d of %d: %d calls, error %v", i, n, got, err)
			}
		}
	}
	failure := errors.New("no quorum")
	if err := forEachLease(1000, func(int) error { return failure }); !errors.Is(err, failure) {
		t.Errorf("got %v, want %v", err, failure)
	}
}

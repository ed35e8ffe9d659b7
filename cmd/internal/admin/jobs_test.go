package admin

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
)

func TestJobListTellsProlongedStartFromLaterRun(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ hold, took, recorded, want time.Duration }{ // the last two are the start's time since the success
		{time.Minute, 5 * ms, 20 * ms, -5 * ms},
		{time.Minute, 5 * ms, -9 * ms, -9 * ms},
		{100 * ms, 5 * ms, 85 * ms, 85 * ms},     // the next run of Ensure
		{time.Minute, time.Hour, ms, ms},         // the next tick, right after a long run
		{time.Hour, 0, time.Minute, time.Minute}, // a run with a shorter period
	} {
		l := lockList{Asked: time.Now()}
		l.addJobs(map[string]stored.JobCopies{
			"job" + stored.JobStart:   {{ID: "A", Hold: c.hold, Age: time.Hour - c.recorded}},
			"job" + stored.JobSuccess: {{ID: "B", Hold: c.hold, Age: time.Hour, Took: c.took}},
		})
		if got := time.Duration(l.Jobs[0].Success.AgeMS-l.Jobs[0].Start.AgeMS) * ms; (got - c.want).Abs() > ms {
			t.Errorf("%+v: the start is listed %v after the success", c, got)
		}
	}
}

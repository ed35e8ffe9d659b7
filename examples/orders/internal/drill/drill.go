package drill

import (
	"context"
	"fmt"
	"io"
	"time"
)

// A Drill runs a failure scenario against the shop and verifies the outcome.
type Drill struct {
	Name, Does string // command-line name and short description
	run        func(*stage)
}

// Drills returns all drills except [Rate].
func Drills() []Drill {
	var all []Drill
	for _, p := range points {
		all = append(all, Drill{"crash-" + p.name, "killed at " + p.name, crash(p)})
		if !p.worker {
			all = append(all, Drill{"crash-" + p.name + "-postgres", "with idempotency records in the shop's database", crash(p, "-records", "postgres")})
		}
	}
	for _, policy := range []string{"database", "refuse"} {
		all = append(all,
			Drill{"redis-down-locks-" + policy, "the lock nodes are down", redisDown(true, false, policy)},
			Drill{"redis-down-records-" + policy, "the idempotency store is down", redisDown(false, true, policy)},
			Drill{"redis-down-both-" + policy, "all Redis servers are down", redisDown(true, true, policy)})
	}
	return append(all,
		Drill{"crash-twice", "the instance that takes over is killed too", crashTwice},
		Drill{"crash-unretried", "the client does not retry after a crash", crashUnretried},
		Drill{"unanswered", "a commit succeeds but its reply is lost", unanswered},
		Drill{"killed-holder", "a process crashes while holding the lock", killedHolder},
		Drill{"late-write", "a process pauses in its transaction and resumes after another has written", lateWrite},
		Drill{"lost-release", "replies to a lock release are lost", lostRelease},
		Drill{"hundred", "100 identical concurrent requests", hundred},
		Drill{"other-quantity", "100 requests reuse a key with a different quantity", otherQuantity},
		Drill{"record-lost", "Redis loses an idempotency record", recordLost},
		Drill{"scenario", "two clicks, and a load balancer that retries the first", scenario},
		Drill{"double-click", "two overlapping clicks without a key", doubleClick},
		Drill{"double-click-human", "a second click after a quick response", humanDoubleClick()},
		Drill{"double-click-human-postgres", "with idempotency records in the shop's database", humanDoubleClick("-records", "postgres")},
		Drill{"memory-lock", "each process has a private lock", memoryLock},
		Drill{"bad-input", "invalid and unusual requests", badInput},
		Drill{"halt", "the stock is edited manually", halt},
		Drill{"payments", "declined payments and canceled orders", payments},
		Drill{"asked-once", "a provider without payment IDs", askedOnce},
	)
}

// Rate benchmarks order throughput and latency, then checks the invariants. It
// injects no faults and is CPU-intensive, so it runs only when requested.
var Rate = Drill{"rate", "10,000 orders from 64 clients, with all layers and with constraints only", rate}

// A Report is the result of a drill.
type Report struct {
	Drill string   `json:"drill"`           // name of the drill
	Said  []string `json:"said"`            // human-readable observations
	Error string   `json:"error,omitempty"` // failure message; empty if the drill passed
	TookS float64  `json:"took_s"`          // duration in seconds
}

// Run runs the drill in a temporary schema of the database at dsn.
func (d Drill) Run(ctx context.Context, dsn string) Report {
	began := time.Now()
	said, err := perform(ctx, dsn, d.run)
	r := Report{Drill: d.Name, Said: said, TookS: time.Since(began).Seconds()}
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

func (r Report) write(out io.Writer) {
	verdict := "ok  "
	if r.Error != "" {
		verdict = "FAIL"
	}
	fmt.Fprintf(out, "%s %s (%.1f s)\n", verdict, r.Drill, r.TookS)
	for _, line := range r.Said {
		fmt.Fprintf(out, "     %s\n", line)
	}
	if r.Error != "" {
		fmt.Fprintf(out, "     %s\n", r.Error)
	}
}

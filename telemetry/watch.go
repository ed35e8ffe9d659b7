package telemetry

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

const (
	auditInterval = 10 * time.Second // time between audits
	maxAuditAge   = time.Minute      // readiness fails if the last audit is older
)

// A Watch is an [http.Handler] for readiness probes. [Watch.Run] periodically
// audits the nodes of a Locker, and the handler serves the latest result, so an
// unresponsive node never delays a probe. A Watch is safe for concurrent use.
type Watch struct {
	telemetry *Telemetry
	locker    *redlock.Locker

	mu     sync.Mutex // guards the fields below
	report *redlock.Report
	err    error
	at     time.Time
}

// Watch returns a [Watch] for the nodes of l. Call [Watch.Run] to start it.
func (t *Telemetry) Watch(l *redlock.Locker) *Watch {
	return &Watch{telemetry: t, locker: l}
}

// Run audits the nodes immediately and then every 10 seconds, updating the
// readiness status and the node metrics. It blocks until ctx is done.
func (w *Watch) Run(ctx context.Context) {
	next := time.NewTicker(auditInterval)
	defer next.Stop()
	for {
		report, err := w.locker.Audit(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			w.telemetry.Audited(ctx, report)
		}
		w.mu.Lock()
		w.report, w.err, w.at = report, err, time.Now()
		w.mu.Unlock()
		select {
		case <-next.C:
		case <-ctx.Done():
			return
		}
	}
}

// readiness is the JSON body of a probe response.
type readiness struct {
	Status  string    `json:"status"` // ready or unavailable
	Why     string    `json:"why,omitempty"`
	Voters  int       `json:"voters"`
	Quorum  int       `json:"quorum"`
	Missing []missing `json:"missing,omitempty"`
}

type missing struct {
	Node string `json:"node"`
	Why  string `json:"why"`
}

// ServeHTTP responds with status 200 if the latest audit found enough voting
// nodes for a quorum. It responds with 503 otherwise, including when that audit
// failed, is more than a minute old or has not run yet.
//
// The JSON body lists each node that cannot vote and the reason. It reveals
// node addresses, so do not expose the handler publicly.
func (w *Watch) ServeHTTP(out http.ResponseWriter, _ *http.Request) {
	w.mu.Lock()
	report, err, at := w.report, w.err, w.at
	w.mu.Unlock()
	answer, status := readinessOf(report, err, at, time.Now()), http.StatusOK
	if answer.Status != "ready" {
		status = http.StatusServiceUnavailable
	}
	out.Header().Set("Content-Type", "application/json")
	out.Header().Set("Cache-Control", "no-store")
	out.WriteHeader(status)
	json.NewEncoder(out).Encode(answer) // fails only if the client has disconnected
}

func readinessOf(r *redlock.Report, err error, at, now time.Time) readiness {
	a := readiness{Status: "unavailable"}
	switch {
	case at.IsZero():
		a.Why = "the nodes have not been audited yet: is Watch.Run running?"
		return a
	case err != nil:
		a.Why = err.Error()
		return a
	case now.Sub(at) > maxAuditAge:
		a.Why = fmt.Sprintf("the last audit was %v ago: is Watch.Run running?", now.Sub(at).Round(time.Second))
		return a
	}
	a.Voters, a.Quorum = r.Voters, r.Quorum
	for _, n := range r.Nodes {
		if !n.Votes {
			a.Missing = append(a.Missing, missing{n.Node, n.WhyNot})
		}
	}
	if r.QuorumMayVote {
		a.Status = "ready"
	} else {
		a.Why = fmt.Sprintf("no quorum: %d of %d nodes can vote, need %d", r.Voters, len(r.Nodes), r.Quorum)
	}
	return a
}

package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// killed returns a scenario that kills the given number of masters under load
// from 32 clients, or 12 with -short, then restarts them with their data.
func killed(masters int) func(*scenario) {
	return func(s *scenario) {
		processes := 8
		if testing.Short() {
			processes = 3
		}
		s.start(processes, 4, nil)
		s.progress(30)
		victims := s.nodes[:masters]
		s.kill(victims)
		s.progress(30)
		s.restart(victims)
		s.progress(30)
		s.end()
	}
}

// majority kills and restarts three of the five masters, which keep their data
// only if they are durable. Some clients hold their leases until expiry, so
// granting a lost key too early would produce overlapping holders.
func majority(s *scenario) {
	s.start(6, 4, nil)
	s.start(2, 4, func(c *client.Settings) { c.TTL, c.Hold = maxTTL, 4*maxTTL })
	s.progress(30)
	victims := s.nodes[1:4]
	s.kill(victims)
	gone := client.Now()
	s.runFor(ttl / 10)
	down := client.Now()
	back := s.restart(victims) // the first restarted node restores the majority
	s.progressSince(back, 50)
	v := s.judge()
	out := history.Outages{Nodes: len(s.nodes)}
	for i := range victims {
		out.Absences = append(out.Absences, history.Absence{Node: i, Gone: gone, Returning: down})
	}
	for _, h := range out.Unfounded(s.holds()) {
		s.Errorf("lease granted while only 2 of 5 nodes were up: %v", h)
	}
	for _, h := range s.holds() {
		if h.Acquired >= back && (s.report.Back == 0 || h.Acquired-back < s.report.Back) {
			s.report.Back = h.Acquired - back
		}
	}
	s.checkVerdict(v)
}

// holds returns the leases in the recorded history.
func (s *scenario) holds() []history.Hold {
	s.Helper()
	run, err := history.Recorded(s.record.events)
	s.must(err)
	return run.Holds
}

// rolling restarts the masters one at a time under load.
func rolling(s *scenario) {
	s.start(4, 4, nil)
	for i := range s.nodes {
		s.progress(30)
		s.kill(s.nodes[i : i+1])
		s.progress(30)
		s.restart(s.nodes[i : i+1])
	}
	s.progress(30)
	s.end()
}

// paused suspends two masters for longer than the TTL.
func paused(s *scenario) {
	s.start(4, 4, nil)
	s.progress(30)
	victims := s.nodes[3:]
	s.pause(victims)
	from := client.Now()
	s.runFor(2 * ttl)
	s.progressSince(from, 100)
	s.resume(victims)
	s.progress(30)
	s.end()
}

// kill kills the nodes and verifies that they are down.
func (s *scenario) kill(which []*nodes.Node) {
	s.Helper()
	s.inject(which, nodes.Kill)
	s.noteFault("%d killed", len(which))
}

// inject applies f to the nodes and verifies that it took effect.
func (s *scenario) inject(which []*nodes.Node, f nodes.Fault) {
	s.Helper()
	_, err := nodes.Happen(s.ctx, which, f, 0, func(time.Time) {})
	s.must(err)
}

// restart restarts the nodes and verifies that each is a new process. It returns
// the time at which the first one replied.
func (s *scenario) restart(which []*nodes.Node) (first time.Duration) {
	s.Helper()
	h, err := nodes.Happen(s.ctx, which, nodes.Restart, 0, func(time.Time) {})
	s.must(err)
	s.noteFault("%d restarted", len(which))
	return client.Now() - time.Since(slices.MinFunc(h.Back, time.Time.Compare))
}

// pause suspends the nodes and verifies that they no longer reply.
func (s *scenario) pause(which []*nodes.Node) {
	s.Helper()
	s.inject(which, nodes.Stop)
	s.noteFault("%d paused", len(which))
}

func (s *scenario) resume(which []*nodes.Node) {
	s.Helper()
	s.inject(which, nodes.Heal)
}

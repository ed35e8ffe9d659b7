package cluster

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// clientClocks runs clients whose clocks drift within the lock's tolerance, and
// clients whose wall clocks jump by an hour.
func clientClocks(s *scenario) {
	for _, change := range []func(*client.Settings){
		func(c *client.Settings) { c.Rate = 0.995 },
		func(c *client.Settings) { c.Rate = 1.005 },
		func(c *client.Settings) { c.Step, c.Hold = time.Hour, ttl/2 },
		func(c *client.Settings) { c.Step, c.Hold = -time.Hour, ttl/2 },
		nil,
	} {
		s.start(1, 2, change)
	}
	s.progress(50)
	s.runFor(2 * ttl)
	s.progress(50)
	v := s.judge()
	if s.report.Steps == 0 {
		s.Error("no clock was stepped")
	}
	s.noteFault("%d wall clock steps, clock rates 0.995 and 1.005", s.report.Steps)
	s.checkVerdict(v)
}

// nodeClocks steps the clocks of three nodes forward and back by more than the
// TTL, under load. Keys expire early, so leases may overlap, but the resource
// must stay consistent.
func nodeClocks(s *scenario) {
	s.timingBroken = true
	s.start(4, 2, func(c *client.Settings) { c.Hold = ttl / 4 })
	s.progress(20)
	for range 3 {
		for _, by := range []time.Duration{2 * ttl, -4 * ttl, 2 * ttl} {
			for _, n := range s.nodes[:3] {
				before, err := n.Admin.Time(s.ctx).Result()
				s.must(err)
				s.must(n.Server.(nodes.Clocked).StepClock(by))
				after, err := n.Admin.Time(s.ctx).Result()
				s.must(err)
				if moved := after.Sub(before); by < 0 && moved > by/2 || by > 0 && moved < by/2 {
					s.Errorf("%s: stepped the clock by %v, but it moved by %v", n.Addr(), by, moved)
				}
			}
			s.progress(10)
		}
	}
	s.noteFault("27 clock steps on three nodes")
	s.progress(20)
	s.end()
}

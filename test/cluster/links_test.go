package cluster

import (
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// links returns a scenario that injects a network fault between all clients and
// the first two nodes under load. The proxies' counters must show that the
// fault took effect.
func links(what string, fault func(*redisproc.Proxy), happened func(redisproc.Tally) int) func(*scenario) {
	return func(s *scenario) {
		s.start(4, 2, nil)
		s.progress(20)
		s.eachLink(fault)
		from := client.Now()
		s.runFor(ttl)
		s.progressSince(from, 50)
		var count int
		s.eachLink(func(p *redisproc.Proxy) { count += happened(p.Tally()) })
		if count == 0 {
			s.Fatal("fault was not observed: " + what)
		}
		s.noteFault("%s: %d", what, count)
		s.eachLink((*redisproc.Proxy).Heal)
		s.progress(20)
		s.end()
	}
}

// eachLink calls do for every proxy between a client process and one of the
// first two nodes.
func (s *scenario) eachLink(do func(*redisproc.Proxy)) {
	for _, p := range s.clients {
		for _, l := range p.links[:2] {
			do(l)
		}
	}
}

func hole(way redisproc.Way) func(*redisproc.Proxy) {
	return func(p *redisproc.Proxy) { p.Hole(way) }
}

// slow delays replies by more than the clients' NodeTimeout.
func slow(p *redisproc.Proxy) { p.Lag(ttl / 3) }

// disconnected detaches two masters from their container network.
func disconnected(s *scenario) {
	s.start(4, 2, nil)
	s.progress(20)
	victims := s.nodes[:2]
	s.disconnect(victims)
	from := client.Now()
	s.runFor(ttl)
	s.progressSince(from, 50)
	s.connect(victims)
	s.progress(20)
	s.end()
}

func (s *scenario) disconnect(which []*nodes.Node) {
	s.Helper()
	s.inject(which, nodes.Unplug)
	s.noteFault("%d disconnected", len(which))
}

func (s *scenario) connect(which []*nodes.Node) {
	s.Helper()
	s.inject(which, nodes.Heal)
}

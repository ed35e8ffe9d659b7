package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// actOnNode injects a random fault into a node, if one is eligible.
func (n *nemesis) actOnNode() {
	i, longest, ok := n.victim()
	if !ok {
		return
	}
	node := n.nodes[i]
	f := fault{node: i}
	switch n.rng.IntN(6) {
	case 0, 1:
		f.kind = "kill"
		n.must(node.Kill(n.ctx))
		n.countIfSilent(f.kind, node)
		f.end = func() {
			n.must(node.Restart(n.ctx, redisproc.Keep))
			if !n.durable {
				n.markRecovering(i)
			}
		}
	case 2:
		f.kind = "pause"
		n.must(node.Pause(n.ctx))
		n.countIfSilent(f.kind, node)
		f.end = func() { n.must(node.Resume(n.ctx)) }
	case 3:
		f.kind = "disconnect"
		err := node.Disconnect(n.ctx)
		if errors.Is(err, errors.ErrUnsupported) {
			return
		}
		n.must(err)
		n.countIfSilent(f.kind, node)
		f.end = func() { n.must(node.Connect(n.ctx)) }
	default:
		r := []refusal{readOnly, outOfMemory, password, busy}[n.rng.IntN(4)]
		f.kind = r.code
		before, err := node.Refused(n.ctx, r.code)
		n.must(err)
		end := r.begin(n.scenario, node)
		f.end = func() {
			end()
			after, err := node.Refused(n.ctx, r.code)
			n.must(err)
			if after > before {
				n.seen[r.code]++
			}
			if r.code == readOnly.code {
				n.markRecovering(i) // the node was a replica during the fault
			}
		}
	}
	n.begin(f, longest)
}

// countIfSilent counts a fault as observed if the node does not reply within 50
// ms.
func (n *nemesis) countIfSilent(kind string, node *nodes.Node) {
	inTime, cancel := context.WithTimeout(n.ctx, 50*time.Millisecond)
	defer cancel()
	if !node.Answers(inTime) {
		n.seen[kind]++
	}
}

// markRecovering marks node i, which may have lost data, as unhealthy until its
// quarantine is over.
func (n *nemesis) markRecovering(i int) {
	n.recoveringUntil[i] = client.Now() + quarantine + time.Second
}

// actOnClient pauses a random client process, or kills and replaces it. It does
// nothing if fewer than four are running.
func (n *nemesis) actOnClient() {
	var alive []int
	for i, p := range n.clients {
		if !p.killed && !n.stopped(p) {
			alive = append(alive, i)
		}
	}
	if len(alive) < 4 {
		return
	}
	i := alive[n.rng.IntN(len(alive))]
	p := n.clients[i]
	if n.rng.IntN(3) == 0 {
		n.begun["client killed"]++
		p.kill()
		n.seen["client killed"]++
		n.scenario.start(1, 2, n.settings(n.begun["client killed"]))
		return
	}
	p.stop()
	n.seen["client stopped"]++
	n.begin(fault{kind: "client stopped", node: -1, p: p, end: p.cont}, 2*ttl)
}

// stopped reports whether an active fault has paused p.
func (n *nemesis) stopped(p *process) bool {
	for _, f := range n.active {
		if f.p == p && f.kind == "client stopped" {
			return true
		}
	}
	return false
}

// actOnLinks injects a network fault, either between one node and all client
// processes or between one process and up to two nodes.
func (n *nemesis) actOnLinks() {
	kind, do := n.linkFault()
	if n.rng.IntN(3) == 0 {
		i, longest, ok := n.victim()
		if !ok {
			return
		}
		var links []*redisproc.Proxy
		for _, p := range n.clients {
			links = append(links, p.links[i])
		}
		n.onLinks(fault{kind: kind, node: i}, links, do, longest)
		return
	}
	p := n.clients[n.rng.IntN(len(n.clients))]
	for range 1 + n.rng.IntN(2) {
		i := n.rng.IntN(len(p.links))
		n.onLinks(fault{kind: kind, node: -1, p: p}, p.links[i:i+1], do, 3*time.Second)
	}
}

func (n *nemesis) onLinks(f fault, links []*redisproc.Proxy, do func(*redisproc.Proxy), longest time.Duration) {
	for _, l := range links {
		do(l)
	}
	f.end = func() {
		for _, l := range links {
			l.Heal()
		}
	}
	n.begin(f, longest)
}

// linkFault returns the name of a random network fault and a function that
// injects it.
func (n *nemesis) linkFault() (kind string, do func(*redisproc.Proxy)) {
	way := []redisproc.Way{redisproc.Requests, redisproc.Replies, redisproc.Both}[n.rng.IntN(3)]
	d := n.upTo(ttl / 2)
	few := 1 + n.rng.IntN(5)
	switch n.rng.IntN(7) {
	case 0:
		return "cut", (*redisproc.Proxy).Cut
	case 1:
		return "hole", hole(way)
	case 2:
		return "hold", func(p *redisproc.Proxy) { p.Hold(way) }
	case 3:
		return "late", func(p *redisproc.Proxy) { p.Late(d) }
	case 4:
		return "lag", func(p *redisproc.Proxy) { p.Lag(d) }
	case 5:
		return "lose", func(p *redisproc.Proxy) { p.Lose(few) }
	default:
		return "mute", func(p *redisproc.Proxy) { p.Mute(few) }
	}
}

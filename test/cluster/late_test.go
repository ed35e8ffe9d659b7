package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// staleWrite pauses a client between its lease check and its write until other
// clients have written. The resource must reject the stale write and lose no
// update.
func staleWrite(s *scenario) {
	s.forceStaleWrite(client.Update)
	v := s.judge()
	s.checkVerdict(v)
}

// unfencedWrite repeats the stale-write scenario without checking fencing tokens. It
// must lose updates, which shows that the tokens are necessary.
func unfencedWrite(s *scenario) {
	s.forceStaleWrite(client.Careless)
	v := s.judge()
	lost := 0
	for _, m := range v.Misplaced {
		if strings.HasSuffix(m.What, "but missing from the store") {
			lost++
		}
	}
	if lost == 0 {
		s.Error("got no lost updates, want at least one without fencing tokens")
	}
	s.noteFault("%d updates lost", lost)
	v.Misplaced = nil // expected here; all other checks must still pass
	s.checkVerdict(v)
}

// forceStaleWrite pauses a client just before a write, resumes it after other clients
// have acquired the lock, and checks the outcome of the write.
func (s *scenario) forceStaleWrite(work client.Work) {
	s.Helper()
	s.keys = s.keys[:1]
	s.start(1, 1, func(c *client.Settings) { c.Work, c.Hold = work, 400*time.Millisecond })
	s.start(2, 2, func(c *client.Settings) { c.Work = work })
	victim := s.clients[0]

	// Retry until the pause falls after the client has recorded the start of a
	// write but before the write has reached the server.
	var writing history.Event
	for s.record.read(); ; {
		poll.Until(s.T, "the client starts a write", func() bool {
			fresh := s.record.read()
			i := slices.IndexFunc(fresh, func(e history.Event) bool { return e.Client == 0 && e.Op == history.OpAppend && e.Outcome == "" })
			if i >= 0 {
				writing = fresh[i]
			}
			return i >= 0
		})
		victim.stop()
		if len(s.outcome(writing)) == 0 && !s.written(writing) {
			break
		}
		victim.cont()
	}
	stopped := client.Now()
	s.progressSince(stopped, 5)
	if !victim.halted() {
		s.Fatal("client is running, want it paused")
	}
	s.noteFault("client paused for %v with a TTL of %v", ms(client.Now()-stopped), ttl)
	victim.cont()
	var outcome []history.Outcome
	poll.Until(s.T, "the client finishes its write", func() bool {
		outcome = s.outcome(writing)
		return len(outcome) > 0
	})
	want := history.Fail
	if work == client.Careless {
		want = history.OK
	}
	if outcome[0] != want {
		s.Errorf("stale write: got outcome %q, want %q", outcome[0], want)
	}
	s.noteFault("stale write: %s", outcome[0])
	s.progress(5)
}

// written reports whether the resource has applied a paused client's write.
func (s *scenario) written(what history.Event) (written bool) {
	for range 2 { // two reads span a full event loop iteration, so the server has handled any pending write
		log, err := client.Log(s.ctx, s.resource.Admin.Client, what.Key)
		s.must(err)
		written = slices.ContainsFunc(log, func(e history.Entry) bool { return e.Element == what.Element })
	}
	return written
}

// outcome returns the outcomes recorded so far for a write.
func (s *scenario) outcome(of history.Event) (outcome []history.Outcome) {
	s.record.read()
	for _, e := range s.record.events {
		if e.Element == of.Element && e.Outcome != "" {
			outcome = append(outcome, e.Outcome)
		}
	}
	return outcome
}

// holderKilled kills clients between acquire and release.
func holderKilled(s *scenario) {
	s.start(2, 4, nil)
	for range 3 {
		s.killHolder()
	}
	s.progress(50)
	s.end()
}

// killHolder starts a client and kills it while it holds a lock.
func (s *scenario) killHolder() {
	s.Helper()
	for {
		victim := s.start(1, 1, func(c *client.Settings) { c.Hold = ttl })[0]
		poll.Until(s.T, fmt.Sprintf("client %d holds a lock", victim.First), func() bool {
			s.record.read()
			return s.last(victim.First).Outcome == history.OK && s.last(victim.First).Op == history.OpAcquire
		})
		victim.kill()
		s.record.read()
		if e := s.last(victim.First); e.Op == history.OpAcquire || e.Op == history.OpAppend {
			s.noteFault("holder of %s killed", e.Key)
			return
		}
	}
}

// last returns the most recent event of the given client.
func (s *scenario) last(number int) (last history.Event) {
	for _, e := range s.record.events {
		if e.Client == number {
			last = e
		}
	}
	return last
}

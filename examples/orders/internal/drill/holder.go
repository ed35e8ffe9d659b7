package drill

import (
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// killedHolder checks that a crashed holder's lock becomes available when its
// lease expires.
func killedHolder(s *stage) {
	s.strict()
	s.stock(42, 5)
	dying := s.start("-at", "locked")
	other := []*local.Instance{s.start()}
	s.orderWithRetry(dying, "u1001", "req-001", one)
	s.reached(dying)
	began := time.Now()
	if a, _ := s.orderUntilFinal(other, "u1002", "req-001", one); a.status != 201 {
		failf("the second order got %d %s", a.status, a.body)
	}
	took := time.Since(began)
	if took > 10*lease { // generous, to allow for a busy machine
		failf("lock recovery took too long: %s after the crash, with a lease of %v", tenths(took), lease)
	}
	s.logf("another instance acquired the lock %s after the crash; the lease was %v", tenths(took), lease)
	s.checkConsistency()
}

// lateWrite pauses an instance inside its transaction until its lease expires
// and another instance sells the last item. When the first instance resumes,
// its write must be rejected as stale.
func lateWrite(s *stage) {
	s.strict()
	s.stock(42, 1)
	late, next := s.start("-at", "inserted", "-do", "stop", "-lease", "15s"), s.start()
	answered := s.async(func() response { return s.orderWithRetry(late, "u1001", "req-001", one) })
	s.reached(late)
	a, _ := s.orderUntilFinal([]*local.Instance{next}, "u1002", "req-002", one)
	if a.status != 201 {
		failf("the second order got %d %s", a.status, a.body)
	}
	must(proc.Continue(late.Process()))
	b := <-answered
	var refused []local.Line // the log line may arrive after the response
	s.until("the stale write is rejected", func() bool {
		refused = late.Lines(func(l local.Line) bool { return l["stale"] != nil })
		return len(refused) > 0
	})
	if b.status != 409 || b.problem() != "sold-out" {
		failf("the paused order got %d %s, want sold-out", b.status, b.body)
	}
	s.logf("fencing rejected the stale write: %v", refused[0]["stale"])
	s.logf("the paused order then failed as sold out")
	s.settled(1, 1)
}

// lostRelease drops the replies that two of the three nodes send when a lock is
// released. The client then resends the release, which must not delete the next
// holder's lock.
func lostRelease(s *stage) {
	s.strict()
	s.stock(42, 5)
	urls := ""
	var proxies []*redisproc.Proxy
	for _, node := range s.Locks {
		p, err := redisproc.NewProxy(node.Addr().String())
		must(err)
		defer p.Close()
		proxies = append(proxies, p)
		urls += ",redis://" + p.Addr()
	}
	first, releaseFirst := s.startBlocking("committed", "-locks", urls[1:], "-lock-ttl", "5s")
	second, releaseSecond := s.startBlocking("committed", "-lock-ttl", "5s")
	answered := s.async(func() response { return s.orderWithRetry(first, "u1001", "req-001", one) })
	s.reached(first) // the first instance holds the lock and is about to release it
	for _, p := range proxies[:2] {
		p.Lose(1, "evalsha", "eval")
	}
	next := s.async(func() response { return s.orderWithRetry(second, "u1002", "req-002", one) })
	releaseFirst()
	s.reached(second)
	holder := func() string { // returns the token stored on a quorum, or ""
		count := map[string]int{}
		for _, node := range s.Locks {
			c := s.redis(node.Addr().String())
			defer c.Close()
			token := c.Get(s.ctx, "lock:stock:42").Val()
			count[token]++
			if token != "" && count[token] == 2 {
				return token
			}
		}
		return ""
	}
	before := holder()
	s.until("two replies are lost", func() bool { return proxies[0].Tally().Lost+proxies[1].Tally().Lost == 2 })
	s.pause(400 * time.Millisecond) // lets the first instance reconnect and resend the release
	after := holder()
	releaseSecond()
	if before == "" || before != after {
		failf("second instance acquired the lock: %t, kept it: %t; want both true", before != "", after == before)
	}
	for _, a := range []response{<-answered, <-next} {
		if a.status != 201 {
			failf("an order got %d %s", a.status, a.body)
		}
	}
	s.logf("two replies to the release were lost; the next holder kept its lock")
	s.settled(2, 2)
}

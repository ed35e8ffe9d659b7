package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Step is a client action in a script. Each client runs its steps in order.
// The verbs are:
//
//   - try, acquire: call TryAcquire or Acquire
//   - tryshare, share: call TryAcquireShared or AcquireShared
//   - tryslot, slot: call TryAcquireSlot or AcquireSlot with Plan.Slots
//   - keep, extend, release: call KeepAlive, Extend or Release
//   - handover, takeover: call HandOver, or TakeOver with the newest token
//   - close: call Close in the background after the delay For, then exit
//   - write: write to a store that checks fencing tokens
//   - work: stay busy, not counting time spent paused or suspended
//   - check: stop using the lease if its context is canceled
type Step struct {
	At     time.Duration // earliest start time
	Client int           // zero-based client index
	Verb   string        // action to perform
	Key    string        // lock key
	For    time.Duration // timeout of a waiting call, TTL for extend, duration of work, or delay of close
}

// verbs maps each Step.Verb to its implementation.
var verbs = map[string]func(c *worker, s Step, h *hold){
	"try": tryStep, "tryshare": tryStep, "tryslot": tryStep,
	"acquire": waitStep, "share": waitStep, "slot": waitStep,
	"close": closeStep,
	"keep":  func(_ *worker, _ Step, h *hold) { h.kept = true; h.lease.KeepAlive() },
	"extend": func(c *worker, s Step, h *hold) {
		c.reportStep(s, h.lease.Extend(context.Background(), s.For))
	},
	"handover": func(c *worker, s Step, h *hold) {
		var err error
		if c.handOver(h) == nil {
			err = redlock.ErrLost
		}
		c.reportStep(s, err)
	},
	"takeover": func(c *worker, s Step, _ *hold) {
		err := errors.New("no lease handed over")
		if j := c.world.newestJob(); j != nil {
			c.has[s.Key], err = c.takeOver(j, false, s.For)
		}
		c.reportStep(s, err)
	},
	"write": func(c *worker, s Step, h *hold) {
		err := c.append(h)
		if ended := h.lease.Context().Err(); ended != nil {
			err = errors.Join(err, context.Cause(h.lease.Context()))
		}
		c.reportStep(s, err)
	},
	"work": func(c *worker, s Step, _ *hold) {
		c.busy(s.For)
		c.reportStep(s, nil)
	},
	"check": func(c *worker, s Step, h *hold) {
		var err error
		if h.lease.Context().Err() != nil {
			err = context.Cause(h.lease.Context())
			delete(c.has, s.Key) // a holder that detects the loss stops using the lease
		}
		c.reportStep(s, err)
	},
	"release": func(c *worker, s Step, h *hold) {
		c.releasing(h)
		c.reportStep(s, h.lease.Release(context.Background()))
	},
}

// needsLease reports whether s acts on a lease from an earlier step.
func (s Step) needsLease() bool {
	return !slices.Contains([]string{"try", "tryshare", "tryslot", "acquire", "share", "slot", "takeover", "close"}, s.Verb)
}

// claim returns what the step s asks for.
func (c *worker) claim(s Step) claim {
	cl := claim{key: s.Key, shared: strings.HasSuffix(s.Verb, "share")}
	if strings.HasSuffix(s.Verb, "slot") {
		cl.slots = c.world.plan.slots()
	}
	return cl
}

func tryStep(c *worker, s Step, _ *hold) {
	c.acquireStep(s, func() (*redlock.Lease, error) { return c.claim(s).try(context.Background(), c.locker) })
}

func waitStep(c *worker, s Step, _ *hold) {
	ctx, cancel := c.within(s.For)
	defer cancel()
	c.acquireStep(s, func() (*redlock.Lease, error) { return c.claim(s).acquire(ctx, c.locker) })
}

func closeStep(c *worker, s Step, _ *hold) {
	w := c.world
	due, cancel := c.within(s.For)
	w.locked(func() { w.workers++ })
	go func() {
		defer cancel()
		<-due.Done()
		w.locked(func() {
			c.closing = true
			w.judge.closing(c.client)
		})
		err := c.close(20 * time.Second)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.after(time.Microsecond, c.rank(rankFault), false, func() { // let interrupted steps report first
			w.workers--
			if !c.gone {
				w.narrate("%s: closed: %v", c.name, err)
				c.crash()
			}
		})
	}()
}

// busy simulates work that takes d, excluding time during which the process is
// halted.
func (c *worker) busy(d time.Duration) {
	w := c.world
	for d > 0 && !c.isGone() {
		w.mu.Lock()
		began, away := w.now, c.away
		w.mu.Unlock()
		c.sleep(time.Duration(float64(d) * c.clock.rate))
		w.mu.Lock()
		d -= w.now - began - (c.away - away)
		w.mu.Unlock()
	}
}

// runScript runs the client's steps in Plan.Script.
func (c *worker) runScript() {
	has := map[string]*hold{}
	c.has = has
	for _, s := range c.world.plan.Script {
		if s.Client != c.place {
			continue
		}
		c.sleep(s.At - c.world.clockNow())
		h := has[s.Key]
		c.doing = Done{Step: s, From: c.world.clockNow()}
		if h != nil {
			c.doing.Fence = h.fence
		}
		switch {
		case c.isGone():
			return
		case h == nil && s.needsLease():
			c.reportStep(s, errors.New("no lease held"))
		default:
			verbs[s.Verb](c, s, h)
		}
	}
}

// acquireStep runs a step that acquires a lease by calling get.
func (c *worker) acquireStep(s Step, get func() (*redlock.Lease, error)) {
	began := c.world.clockNow()
	lease, err := get()
	if err == nil {
		c.has[s.Key] = c.registerClaim(lease, c.claim(s), began, 0)
		c.doing.Fence = lease.Fence()
	}
	c.reportStep(s, err)
}

// append writes to the fenced store under h.
func (c *client) append(h *hold) error {
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.judge.append(h) != nil {
		return refused{}
	}
	return nil
}

// refused is the error for a write with a stale fencing token.
type refused struct{}

func (refused) Error() string { return "rejected (stale fencing token)" }
func (refused) Unwrap() error { return fence.ErrStale }

// reportStep records the result of s for Result.Story and Result.Done.
func (c *worker) reportStep(s Step, err error) {
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.gone {
		return
	}
	if w.plan.Recorded {
		c.doing.Until, c.doing.Err = w.now, err
		w.done = append(w.done, c.doing)
	}
	became := "ok"
	switch {
	case err == nil:
	case class(err) != classOther:
		for _, name := range classes {
			if errors.Is(err, name) {
				became = strings.TrimPrefix(name.Error(), "redlock: ")
				break
			}
		}
		if text := err.Error(); strings.HasPrefix(text, "rejected") {
			became, _, _ = strings.Cut(text, "\n")
			became += "; lease lost"
		}
	default:
		became = err.Error()
	}
	w.narrate("%s: %s %s: %s", c.name, s.Verb, s.Key, became)
}

package sim

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/redlock"
)

// Step is one thing that a script has a client do.
type Step struct {
	At     time.Duration
	Client int
	Verb   string        // see verbs
	Key    string        // of the lock
	For    time.Duration // how long acquire tries, how long extend extends
}

// verbs are what a client can be told to do.
var verbs = map[string]func(c *worker, s Step, h *hold){
	"try": func(c *worker, s Step, _ *hold) {
		c.acquireStep(s, func() (*redlock.Lease, error) { return c.locker.TryAcquire(context.Background(), s.Key) })
	},
	"acquire": func(c *worker, s Step, _ *hold) {
		ctx, cancel := c.within(s.For)
		defer cancel()
		c.acquireStep(s, func() (*redlock.Lease, error) { return c.locker.Acquire(ctx, s.Key) })
	},
	"keep": func(_ *worker, _ Step, h *hold) { h.kept = true; h.lease.KeepAlive() },
	"extend": func(c *worker, s Step, h *hold) {
		c.reportStep(s, h.lease.Extend(context.Background(), s.For))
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
			delete(c.has, s.Key) // a holder who asks does no more under it
		}
		c.reportStep(s, err)
	},
	"release": func(c *worker, s Step, h *hold) {
		c.releasing(h)
		c.reportStep(s, h.lease.Release(context.Background()))
	},
}

// busy is work that takes d. Time in which the process is halted is none of it.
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

// runScript does what the script says.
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
		case h == nil && s.Verb != "try" && s.Verb != "acquire":
			c.reportStep(s, errors.New("it has none"))
		default:
			verbs[s.Verb](c, s, h)
		}
	}
}

// acquireStep is a step that asks for a lease.
func (c *worker) acquireStep(s Step, get func() (*redlock.Lease, error)) {
	began := c.world.clockNow()
	lease, err := get()
	if err == nil {
		c.has[s.Key] = c.registerLease(lease, s.Key, began, 0)
		c.doing.Fence = lease.Fence()
	}
	c.reportStep(s, err)
}

// append is a write to the store that the key guards.
func (c *client) append(h *hold) error {
	w := c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.judge.append(h) != nil {
		return refused{}
	}
	return nil
}

// refused is what a write with a stale fence is told.
type refused struct{}

func (refused) Error() string { return "refused, a newer lease has been there" }
func (refused) Unwrap() error { return fence.ErrStale }

// reportStep puts what has become of a step into the story.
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
				became = name.Error()
				break
			}
		}
		if text := err.Error(); strings.HasPrefix(text, "refused") {
			became, _, _ = strings.Cut(text, "\n")
			became += "; " + redlock.ErrLost.Error()
		}
	default:
		became = err.Error()
	}
	w.narrate("%s: %s %s: %s", c.name, s.Verb, s.Key, became)
}

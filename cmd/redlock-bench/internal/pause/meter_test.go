package pause

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

// interval is the time between two locks of a meter, and so the shortest possible pause.
const interval = 10 * time.Millisecond

// A result is one cell of the table.
type result struct {
	pause      time.Duration // longest time without a grant
	grants     int
	twoHolders bool
}

// A meter observes one library.
type meter struct {
	name         string
	first, rival client

	mu sync.Mutex // guards the fields below
	result
	granted  time.Time // when the latest grant arrived, or the measurement began
	asked    time.Time // when the call for the latest grant began
	denied   time.Time // when the rival's latest call that found the key held began
	rivalWon bool
	err      error // the first client's latest error
}

// lockNewKeys locks and releases one new key after another, until ctx is done.
func (m *meter) lockNewKeys(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		asked := time.Now()
		l, err := m.first.wait(ctx, fmt.Sprint(m.name, ":", i))
		m.record(asked, time.Now(), err)
		if err != nil {
			sleep(ctx, retryDelay)
			continue
		}
		l.release(ctx)
		sleep(ctx, interval)
	}
}

// record notes the outcome of a call of the first client.
func (m *meter) record(asked, now time.Time, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.err = err
	if err == nil {
		m.pause = max(m.pause, now.Sub(m.granted))
		m.granted, m.asked = now, asked
		m.grants++
	}
}

// reset starts the measurement anew.
func (m *meter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pause, m.grants, m.granted = 0, 0, time.Now()
}

func (m *meter) heldKey() string { return m.name + ":held" }

// contend makes the rival try the key of holder until it succeeds or ctx is done.
func (m *meter) contend(ctx context.Context, holder lease) {
	for won := false; !won && sleep(ctx, interval); {
		asked := time.Now()
		l, err := m.rival.try(ctx, m.heldKey())
		won = err == nil
		m.mu.Lock()
		if won {
			m.rivalWon, m.twoHolders = true, l.valid() && holder.valid()
		} else if errors.Is(err, errHeld) {
			m.denied = asked
		}
		m.mu.Unlock()
	}
}

// awaitGrant waits until a call that the first client began after since has succeeded.
func (m *meter) awaitGrant(ctx context.Context, t testing.TB, since time.Time) {
	poll.NoError(ctx, t, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if !m.asked.After(since) {
			return fmt.Errorf("%s grants no lock; last error: %v", m.name, m.err)
		}
		return nil
	})
}

// awaitRival waits until the rival has the key, or has been denied it after since.
func (m *meter) awaitRival(ctx context.Context, t testing.TB, since time.Time) {
	poll.NoError(ctx, t, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if !m.rivalWon && !m.denied.After(since) {
			return fmt.Errorf("the second client of %s gets no answer", m.name)
		}
		return nil
	})
}

// measure lets e happen to new servers while all libs use them, and returns their results
// by name. It fails the test if the default mode has two holders.
func measure(t testing.TB, e event, with times, libs []library) map[string]result {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	var loops sync.WaitGroup
	defer loops.Wait()
	defer cancel()

	d := &deployment{times: with}
	e.start(ctx, t, d)
	if e.fault != nil {
		d.provision(ctx, t)
	}
	var meters []*meter
	for _, lib := range libs {
		meters = append(meters, &meter{name: lib.name, first: lib.open(t, d)})
	}
	for _, m := range meters {
		m.reset()
		loops.Go(func() { m.lockNewKeys(ctx) })
	}
	if e.fault != nil {
		for i, m := range meters {
			m.rival = libs[i].open(t, d)
			var holder lease
			poll.NoError(ctx, t, func() (err error) {
				holder, err = m.first.wait(ctx, m.heldKey())
				return err
			})
			loops.Go(func() { m.contend(ctx, holder) })
			m.awaitGrant(ctx, t, time.Now())
			m.awaitRival(ctx, t, time.Time{})
		}
		for _, m := range meters {
			m.reset()
		}
		e.fault(ctx, t, d)
	}

	sleep(ctx, with.settle) // a pause can begin late, when a client meets the new master
	settled := time.Now()
	for _, m := range meters {
		if e.refused && m.name == byDefault.name {
			d.checkRefused(ctx, t)
			continue
		}
		m.awaitGrant(ctx, t, settled)
		if e.fault != nil {
			m.awaitRival(ctx, t, time.Now())
		}
	}
	cancel()
	loops.Wait()

	results := map[string]result{}
	for _, m := range meters {
		results[m.name] = m.result
	}
	if r := results[byDefault.name]; r.twoHolders {
		t.Error("the default mode gave a key two holders")
	} else if e.refused && r.grants > 0 {
		t.Errorf("the default mode granted %d locks on a server that it must refuse", r.grants)
	}
	return results
}

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

package redlock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
)

type request struct{}

// Each event carries the context of the call that caused it. Background events,
// such as renewals, carry the values of the acquiring call's context, but not
// its cancellation.
func TestTraceEventCarriesCallContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards events
		var events []string
		note := func(what string, ctx context.Context, ended bool) {
			mu.Lock()
			defer mu.Unlock()
			events = append(events, fmt.Sprintf("%s %v", what, ctx.Value(request{})))
			if (ctx.Err() != nil) != ended {
				t.Errorf("%s: got context error %v, want canceled = %t", what, ctx.Err(), ended)
			}
		}
		canceled := false // whether the Released hook should see a canceled context
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{TTL: time.Second, Trace: &Trace{
			Acquired: func(e AcquireEvent) { note("acquired", e.Context, false) },
			Extended: func(e ExtendEvent) { note(fmt.Sprint("extended ", e.Renewal), e.Context, false) },
			Lost:     func(e LostEvent) { note("lost", e.Context, false) },
			Released: func(e ReleaseEvent) { note("released", e.Context, canceled) },
		}})
		as := func(name string) (context.Context, context.CancelFunc) {
			return context.WithCancel(context.WithValue(t.Context(), request{}, name))
		}
		take := func(ctx context.Context, key string) *Lease {
			lease, err := l.TryAcquire(ctx, key)
			if err != nil {
				t.Fatal(err)
			}
			return lease
		}
		ctx, cancel := as("A")
		lease := take(ctx, "k")
		l.TryAcquire(ctx, "k")
		cancel()
		lease.KeepAlive()
		time.Sleep(400 * time.Millisecond) // wait for one renewal
		other, cancel := as("B")
		lease.Extend(other, time.Second)
		cancel()
		canceled = true
		lease.Release(other)

		canceled = false
		ctx, cancel = as("C")
		lease = take(ctx, "k")
		cancel()
		putForeignLock(mem)
		lease.Extend(t.Context(), time.Second)
		deleteAllKeys(mem)

		ctx, cancel = as("D")
		take(ctx, "other")
		cancel()
		l.Close(t.Context())

		want := []string{
			"acquired A", "acquired A", "extended true A", "extended false B", "released B",
			"acquired C", "lost C", "extended false <nil>", "acquired D", "released C", "released D",
		}
		slices.Sort(events[len(events)-2:]) // Close releases leases concurrently
		if !slices.Equal(events, want) {
			t.Errorf("got events\n%q\nwant\n%q", events, want)
		}
	})
}

// Context values may be secret, so logging an event must not reveal them.
func TestFormattedTraceEventOmitsContext(t *testing.T) {
	ctx := context.WithValue(t.Context(), request{}, "bearer")
	for _, e := range []any{
		AcquireEvent{Key: "k", Err: ErrHeld, Context: ctx},
		ExtendEvent{Key: "k", Err: ErrHeld, Context: ctx},
		LostEvent{Key: "k", Err: ErrHeld, Context: ctx},
		ReleaseEvent{Key: "k", Err: ErrHeld, Context: ctx},
	} {
		written, err := json.Marshal(e)
		if err != nil {
			t.Error(err)
		}
		text := fmt.Sprintf("%v %+v %s %#v", e, e, e, e)
		if all := text + string(written); strings.Contains(all, "bearer") || strings.Contains(string(written), "Context") {
			t.Errorf("%T reveals its context: %s", e, all)
		}
		if !strings.Contains(text, "Key:k") || !strings.Contains(text, ErrHeld.Error()) {
			t.Errorf("%T omits its key or error: %s", e, text)
		}
	}
}

// A slow hook may delay its own lease or later node events, but nothing else.
func TestSlowTraceHookDoesNotBlockOtherLeases(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		stuck := make(chan struct{})
		wait := false
		servers, nodes := respNodes(t, 3, respfake.Options{})
		l := newLocker(t, nodes, Config{TTL: time.Second, Trace: &Trace{
			Lost: func(LostEvent) { <-stuck },
			Node: func(NodeEvent) {
				if wait {
					<-stuck
				}
			},
		}})
		kept := acquire(t, l, "kept")
		kept.KeepAlive()
		acquire(t, l, "first") // this lease and the next expire without being polled
		second := acquire(t, l, "second").Context().Done()
		synctest.Wait()
		wait = true
		for _, s := range servers {
			s.Cut()
		}
		time.Sleep(time.Second)
		select {
		case <-second:
		default:
			t.Error("the expired lease's context was not canceled")
		}
		time.Sleep(time.Minute)
		if kept.Remaining() == 0 {
			t.Error("a lease was not renewed")
		}
		cycle(t, l, "k")
		close(stuck)
	})
}

func TestJoinCallsBoth(t *testing.T) {
	var events []string
	as := func(name string) *Trace {
		return &Trace{
			Acquired: func(AcquireEvent) { events = append(events, name+" acquired") },
			Extended: func(ExtendEvent) { events = append(events, name+" extended") },
			Lost:     func(LostEvent) { events = append(events, name+" lost") },
			Released: func(ReleaseEvent) { events = append(events, name+" released") },
			Node:     func(NodeEvent) { events = append(events, name+" node") },
		}
	}
	for _, c := range []struct {
		joined *Trace
		want   string
	}{
		{Join(as("a"), as("b")), "a acquired, b acquired, a extended, b extended, a lost, b lost, a released, b released, a node, b node"},
		{Join(nil, as("b")), "b acquired, b extended, b lost, b released, b node"},
		{Join(as("a"), &Trace{}), "a acquired, a extended, a lost, a released, a node"},
		{Join(&Trace{Lost: as("a").Lost}, &Trace{Lost: as("b").Lost}), "a lost, b lost"},
	} {
		events = nil
		callAllTraceHooks(c.joined)
		if got := strings.Join(events, ", "); got != c.want {
			t.Errorf("got calls\n%s\nwant\n%s", got, c.want)
		}
	}
	if joined := Join(nil, nil); joined != nil {
		t.Error("Join(nil, nil) returned a Trace, want nil")
	}
}

// callAllTraceHooks calls each non-nil hook of t.
func callAllTraceHooks(t *Trace) {
	if t.Acquired != nil {
		t.Acquired(AcquireEvent{})
	}
	if t.Extended != nil {
		t.Extended(ExtendEvent{})
	}
	if t.Lost != nil {
		t.Lost(LostEvent{})
	}
	if t.Released != nil {
		t.Released(ReleaseEvent{})
	}
	if t.Node != nil {
		t.Node(NodeEvent{})
	}
}

func TestTraceEventCarriesFencingToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var won, lost, released fence.Token
		mem, nodes := memNodes(3)
		l := newLocker(t, nodes, Config{Fenced: true, Trace: &Trace{
			Acquired: func(e AcquireEvent) { won = e.Fence },
			Lost:     func(e LostEvent) { lost = e.Fence },
			Released: func(e ReleaseEvent) { released = e.Fence },
		}})
		lease := acquire(t, l, "k")
		putForeignLock(mem)
		lease.Extend(t.Context(), time.Second)
		lease.Release(t.Context())
		if f := lease.Fence(); f == 0 || won != f || lost != f || released != f {
			t.Errorf("got fencing tokens %v (Acquired), %v (Lost), %v (Released), want nonzero %v", won, lost, released, f)
		}
	})
}

// Logs and metrics must not show a failed renewal each time a holder finishes.
func TestTraceOmitsRenewalInterruptedByHolder(t *testing.T) {
	const ttl = 3 * time.Second // renewed after 1 s; an attempt times out after 300 ms
	for name, end := range map[string]func(*Lease){
		"Release":  func(l *Lease) { l.Release(context.Background()) },
		"HandOver": func(l *Lease) { l.HandOver() },
		"Close":    func(l *Lease) { l.locker.Close(context.Background()) },
	} {
		for endAt, timeouts := range map[time.Duration]int{1100 * time.Millisecond: 0, 1400 * time.Millisecond: 1} {
			bubble.Test(t, func(t *testing.T) {
				var recorder traceRecorder
				mem, nodes := memNodes(3)
				l := newLocker(t, nodes, Config{TTL: ttl, Trace: &Trace{Extended: recorder.trace().Extended}})
				lease, err := l.Acquire(t.Context(), "k")
				if err != nil {
					t.Fatal(err)
				}
				lease.KeepAlive()
				delayReplies(mem, time.Second)
				time.Sleep(endAt)
				end(lease)
				synctest.Wait()
				if _, errs := recorder.read(); len(errs) != timeouts || timeouts > 0 && !errors.Is(errs[0], ErrNoQuorum) {
					t.Errorf("%s after %v: got errors %v, want %d with ErrNoQuorum", name, endAt, errs, timeouts)
				}
			})
		}
	}
}

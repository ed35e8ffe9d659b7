package nodes

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestDirectKeysSeparatesLocksFromCounters(t *testing.T) {
	redisproc.Require(t)
	n, err := Start(t.Context(), Processes{}, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close(t.Context()) })
	for _, key := range []string{"a:1", "a:1:fence", "a:{2}:fence:{2}", "a:quorumlock:marker", "b:1"} {
		if err := n.Admin.Set(t.Context(), key, "v", 0).Err(); err != nil {
			t.Fatal(err)
		}
	}
	locks, counters, err := n.Admin.Keys(t.Context(), "a:")
	slices.Sort(counters)
	if err != nil || !slices.Equal(locks, []string{"a:1"}) || !slices.Equal(counters, []string{"a:1:fence", "a:{2}:fence:{2}"}) {
		t.Errorf("locks %q, counters %q, %v", locks, counters, err)
	}
	if took, err := n.Admin.RoundTrip(t.Context()); err != nil || took <= 0 {
		t.Errorf("RoundTrip = %v, %v; want a positive duration", took, err)
	}
}

// Happen returns evidence for each fault, and an error if a fault has no
// effect.
func TestHappenVerifiesFaults(t *testing.T) {
	redisproc.Require(t)
	n, err := Start(t.Context(), Processes{}, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close(context.Background()) })
	if err := n.Relay(0); err != nil {
		t.Fatal(err)
	}
	happen := func(f Fault, lag time.Duration) (Happening, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		return Happen(ctx, []*Node{n}, f, lag, func(time.Time) {})
	}
	for _, f := range []struct {
		fault Fault
		proof string
	}{
		{Kill, "PING is not answered"}, {Wipe, "new run_id"}, {Wipe, "new run_id, and the canary key is gone"}, {Restart, "new run_id"},
		{Flush, "same run_id, and the canary key is gone"},
		{Stop, "PING is not answered"}, {Heal, "PING is answered"}, {Cut, "PING is not answered"}, {Heal, "PING is answered"},
		{Hole, "PING is not answered"}, {Heal, "PING is answered"}, {Mute, "PING is not answered"}, {Heal, "PING is answered"},
		{Lag, "PING takes "}, {Heal, "PING is answered"},
	} {
		h, err := happen(f.fault, 50*time.Millisecond)
		if err != nil || !strings.HasPrefix(h.Proof, f.proof) || (n.Fault() != "") != f.fault.Lasts() || len(h.Back) > 0 == f.fault.Lasts() {
			t.Errorf("%s: %+v, %v; current fault %q", f.fault, h, err, n.Fault())
		}
	}
	n.Server = noopServer{n.Server}
	n.ProbeTimeout = time.Minute // a late reply must not pass for a fault
	for fault, want := range map[Fault]string{Stop: "node still replies to PING", Restart: "node did not restart: run_id is unchanged", Wipe: "node did not restart: run_id is unchanged"} {
		if _, err := happen(fault, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s without effect: got error %v", fault, err)
		}
	}
}

func TestFlushDeletesAllDatabases(t *testing.T) {
	redisproc.Require(t)
	n, err := Start(t.Context(), Processes{}, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close(context.Background()) })
	other := Reach(&redis.Options{Addr: n.Addr(), DB: 3})
	defer other.Close()
	other.Set(t.Context(), "k", "v", 0)
	if empty, err := n.Admin.IsEmpty(t.Context()); empty || err != nil {
		t.Errorf("IsEmpty = %v, %v before the flush", empty, err)
	}
	if _, err := Happen(t.Context(), []*Node{n}, Flush, 0, func(time.Time) {}); err != nil {
		t.Fatal(err)
	}
	if empty, err := n.Admin.IsEmpty(t.Context()); !empty || err != nil {
		t.Errorf("IsEmpty = %v, %v after the flush", empty, err)
	}

	n.Admin.Do(t.Context(), "acl", "setuser", "default", "-flushall")
	if _, err := Happen(t.Context(), []*Node{n}, Flush, 0, func(time.Time) {}); err == nil {
		t.Error("a denied flush succeeded")
	}
	if _, err := Happen(t.Context(), []*Node{n}, Heal, 0, func(time.Time) {}); err != nil {
		t.Errorf("heal after a denied flush: %v", err)
	}
}

// noopServer is a Server that ignores Kill, Pause and Restart.
type noopServer struct{ Server }

func (noopServer) Kill(context.Context) error                    { return nil }
func (noopServer) Pause(context.Context) error                   { return nil }
func (noopServer) Restart(context.Context, redisproc.Data) error { return nil }

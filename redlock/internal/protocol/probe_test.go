package protocol

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A watched is one node and a client's Electorate for it, on a manual clock.
type watched struct {
	*Electorate
	clock *clock.Skewed
	real  time.Time
	peer  node.Peer
	id    int64
	wait  string        // fields of the marker after the run ID
	age   time.Duration // of the marker, by the node's clock
}

// newWatched returns an old node with an old marker, which is not yet connected.
func newWatched() *watched {
	w := &watched{peer: node.Peer{RunID: "a", Uptime: time.Hour}, id: testID, wait: " - 12000 1", age: time.Hour}
	w.clock = clock.NewSkewedOn(func() time.Time { return w.real }, 1)
	w.Electorate = strictElectorate(strictRules, 1, w.clock.Now())
	return w
}

func (w *watched) pass(d time.Duration) { w.real, w.age = w.real.Add(d), w.age+d }

func (w *watched) marker() node.Marker { return storedMarker(w.id, w.age, w.peer.RunID+w.wait) }

func (w *watched) probe() error {
	return w.CheckProbe(0, w.BeginProbe(0, w.clock.Now()), w.marker().TTL, w.clock.Now())
}

// connect makes a handshake, and returns the resulting quarantine.
func (w *watched) connect() (node.QuarantineCause, time.Duration) {
	now := w.clock.Now()
	w.AcceptMarker(0, w.peer, w.marker(), w.marker(), w.BeginProbe(0, now), now)
	if q := w.Quarantined(0, now, now); q != nil {
		return q.Cause, q.For
	}
	return "", 0
}

func TestFirstMarkerSetsQuarantine(t *testing.T) {
	for name, test := range map[string]struct {
		change func(w *watched)
		cause  node.QuarantineCause
		left   time.Duration
	}{
		"old":            {func(*watched) {}, "", 0},
		"young":          {func(w *watched) { w.age = 5 * time.Second }, node.CauseNewMarker, 7 * time.Second},
		"young process":  {func(w *watched) { w.age, w.peer.Uptime = time.Second, 5*time.Second }, node.CauseRestart, 11 * time.Second},
		"longer wait":    {func(w *watched) { w.age, w.wait = 20*time.Second, " - 60000 1" }, node.CauseNewMarker, 40 * time.Second},
		"shorter wait":   {func(w *watched) { w.age, w.wait = 5*time.Second, " - 3000 1" }, node.CauseNewMarker, 7 * time.Second},
		"from Init":      {func(w *watched) { w.age, w.wait = 0, " - 0 1" }, "", 0},
		"clock set back": {func(w *watched) { w.age = -time.Hour }, node.CauseNewMarker, 12 * time.Second},
		"1s ahead":       {func(w *watched) { w.peer.Time = w.clock.Now().Wall().Add(time.Second) }, "", 0},
		"2s ahead":       {func(w *watched) { w.peer.Time = w.clock.Now().Wall().Add(2 * time.Second) }, node.CauseClockJump, 12 * time.Second},
		"behind":         {func(w *watched) { w.peer.Time = w.clock.Now().Wall().Add(-time.Hour) }, "", 0},
	} {
		w := newWatched()
		test.change(w)
		if cause, left := w.connect(); cause != test.cause || left != test.left {
			t.Errorf("%s: got %q for %v, want %q for %v", name, cause, left, test.cause, test.left)
		}
	}
}

func TestChangeFailsProbeAndStartsQuarantine(t *testing.T) {
	replace := func(w *watched, id int64) { w.id, w.age = id, 0 }
	for name, test := range map[string]struct {
		change func(w *watched)
		fails  bool
		cause  node.QuarantineCause
	}{
		"nothing":      {func(*watched) {}, false, ""},
		"larger ID":    {func(w *watched) { replace(w, maxMarkerID-1) }, true, node.CauseDataLoss},
		"smaller ID":   {func(w *watched) { w.id, w.age = minMarkerID, 2*time.Hour }, true, node.CauseDataLoss},
		"restart":      {func(w *watched) { replace(w, 2*testID); w.peer = node.Peer{RunID: "b"} }, true, node.CauseRestart},
		"standby":      {func(w *watched) { replace(w, 2*testID); w.peer.RunID = "b" }, true, node.CauseFailover},
		"promotion":    {func(w *watched) { replace(w, 2*testID); w.peer = node.Peer{RunID: "b", ReplicationID: "r"} }, true, node.CauseFailover},
		"100ms ahead":  {func(w *watched) { w.age += 100 * time.Millisecond }, false, ""},
		"150ms ahead":  {func(w *watched) { w.age += 150 * time.Millisecond }, true, node.CauseClockJump},
		"set back":     {func(w *watched) { w.age -= time.Minute }, true, ""},
		"suspend":      {func(w *watched) { w.clock.Suspend(time.Hour); w.age += time.Hour }, false, ""},
		"client step":  {func(w *watched) { w.clock.Step(-time.Hour) }, false, ""},
		"both stepped": {func(w *watched) { w.clock.Step(time.Hour); w.age += time.Hour }, true, node.CauseClockJump},
	} {
		for _, probed := range []bool{true, false} {
			w := newWatched()
			w.connect()
			w.pass(time.Second)
			id := w.id
			test.change(w)
			if probed {
				if err := w.probe(); (err != nil) != test.fails {
					t.Errorf("%s: probe returned %v", name, err)
				}
			}
			cause, left := w.connect()
			if cause != test.cause || cause != "" && left != 12*time.Second {
				t.Errorf("%s, probed %t: got %q for %v, want %q", name, probed, cause, left, test.cause)
			}
			if err := w.probe(); err != nil {
				t.Errorf("%s, ID changed %t: probe after reconnecting: %v", name, id != w.id, err)
			}
		}
	}
}

func TestFailedProbeIsRememberedIfFaultIsUndone(t *testing.T) {
	for cause, ttl := range map[node.QuarantineCause]int64{node.CauseDataLoss: -2, node.CauseClockJump: testID - 2*time.Hour.Milliseconds()} {
		w := newWatched()
		w.connect()
		if w.CheckProbe(0, w.BeginProbe(0, w.clock.Now()), ttl, w.clock.Now()) == nil || w.probe() == nil {
			t.Errorf("%s: a probe passed", cause)
		}
		if got, _ := w.connect(); got != cause {
			t.Errorf("got %q, want %q", got, cause)
		}
	}
}

func TestFastClockIsDetected(t *testing.T) {
	w := newWatched()
	w.connect()
	for range 20 {
		w.pass(100 * time.Millisecond)
		w.age += 8 * time.Millisecond
		if w.probe() != nil {
			return
		}
	}
	t.Error("a clock that runs 8% fast passed for 2s")
}

func TestQuarantineIsNeverShortened(t *testing.T) {
	w := newWatched()
	w.age, w.wait = 0, " - 60000 1"
	w.connect()
	w.id, w.wait = 2*testID, " - 12000 1"
	if _, left := w.connect(); left != time.Minute {
		t.Errorf("%v left, want 1m", left)
	}
}

// Each step of a probe, from reading the clock to recording the result, may be
// delayed for long, while other probes overtake it.
func TestDelayNeverFailsProbe(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, rate := range []float64{0.5, 1, 1.0099} {
		w := newWatched()
		w.connect()
		var flights [4]struct {
			step  int
			probe Probe
			ttl   int64
			now   clock.Instant
		}
		for range 100_000 {
			d := time.Duration(random.Int64N(int64(time.Millisecond) << random.IntN(17)))
			w.real, w.age = w.real.Add(d), w.age+time.Duration(float64(d)*rate)
			f := &flights[random.IntN(len(flights))]
			switch f.step++; f.step % 4 {
			case 1:
				f.probe = w.BeginProbe(0, w.clock.Now())
			case 2:
				f.ttl = w.marker().TTL
			case 3:
				f.now = w.clock.Now()
			default:
				if err := w.CheckProbe(0, f.probe, f.ttl, f.now); err != nil {
					t.Fatalf("rate %v: %v", rate, err)
				}
			}
		}
	}
}

func TestRevokeKeepsOtherReplies(t *testing.T) {
	why := errors.New("no probe")
	for kind := node.OpAcquire; kind <= node.OpSwap; kind++ {
		grants := kind != node.OpRelease && kind != node.OpInspect
		flight := []*node.Op{{Kind: kind, Reply: node.Reply{Vote: quorum.Granted}}, {Kind: kind, Reply: node.Reply{Vote: quorum.Denied}}}
		if NeedsProbe(flight) != grants {
			t.Errorf("%v: NeedsProbe is %t", kind, !grants)
		}
		Revoke(flight, why)
		if revoked := flight[0].Reply == (node.Reply{Vote: quorum.Unknown, Err: why}); revoked != grants || flight[1].Reply.Vote != quorum.Denied {
			t.Errorf("%v: got %v and %v", kind, flight[0].Reply, flight[1].Reply)
		}
	}
	granted := node.Reply{Vote: quorum.Granted}
	pair := []*node.Op{{Kind: node.OpAcquire, Token: "t", Reply: granted}, {Kind: node.OpRelease, Token: "t", Reply: granted}}
	if Revoke(pair, why); pair[1].Reply.Err != why {
		t.Error("an acquire was revoked without its release")
	}
	if !NeedsProbe(nil) {
		t.Error("a health check needs no probe")
	}
}

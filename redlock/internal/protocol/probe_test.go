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

// A watched is one node and a client's Voters for it, on a manual clock.
type watched struct {
	*Voters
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
	w.Voters = newTestVoters(testRules, 1, w.clock.Now())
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

// newAbsent returns a node whose clock agrees with that of its client. The client has read
// the marker 100s ago, and the node restarted and got a new one 5s ago.
func newAbsent(before func(w *watched)) *watched {
	w := newWatched()
	w.peer.Time = w.clock.Now().Wall()
	if before != nil {
		before(w)
	}
	w.connect()
	w.pass(100 * time.Second)
	w.id, w.age = 2*testID, 5*time.Second
	w.peer = node.Peer{RunID: "b", Uptime: 6 * time.Second, Time: w.clock.Now().Wall()}
	return w
}

// stepNode steps the node's clock.
func (w *watched) stepNode(d time.Duration) { w.age, w.peer.Time = w.age+d, w.peer.Time.Add(d) }

func TestRunningClientCountsMarkerAge(t *testing.T) {
	const s, ms, full = time.Second, time.Millisecond, 12 * time.Second
	shift := func(d time.Duration) func(*watched) {
		return func(w *watched) { w.peer.Time = w.peer.Time.Add(d) }
	}
	failProbe := func(w *watched, ttl int64) { w.CheckProbe(0, w.BeginProbe(0, w.clock.Now()), ttl, w.clock.Now()) }
	suspend := func(w *watched, age time.Duration) {
		w.clock.Suspend(time.Minute)
		w.peer.Time, w.age = w.clock.Now().Wall(), age
	}
	for name, test := range map[string]struct {
		before, after func(w *watched)
		left          time.Duration
	}{
		"restart":              {nil, func(*watched) {}, 7 * s},
		"flush":                {nil, func(w *watched) { w.peer.RunID = "a" }, 7 * s},
		"failover":             {nil, func(w *watched) { w.peer.ReplicationID = "r" }, 7 * s},
		"over":                 {nil, func(w *watched) { w.age = 98 * s }, 0},
		"longer wait":          {nil, func(w *watched) { w.wait = " - 60000 1" }, 55 * s},
		"shorter wait":         {nil, func(w *watched) { w.wait = " - 11000 1" }, full},
		"no wait":              {nil, func(w *watched) { w.wait = " - 0 1" }, full},
		"negative age":         {nil, func(w *watched) { w.age = -500 * ms }, full},
		"old master":           {nil, func(w *watched) { w.age = time.Hour }, full},
		"old within drift":     {nil, func(w *watched) { w.age = 99500 * ms }, full},
		"old by the node":      {shift(s), func(w *watched) { w.age = 99500 * ms; w.stepNode(-900 * ms) }, full},
		"step within drift":    {nil, func(w *watched) { w.stepNode(500 * ms) }, 6500 * ms},
		"slow clock corrected": {shift(-2 * s), func(*watched) {}, full},
		"both clocks stepped":  {nil, func(w *watched) { w.stepNode(3 * s); w.clock.Step(3 * s) }, full},
		"ahead":                {shift(s), shift(1500 * ms), full},
		"behind or stale":      {nil, shift(-1500 * ms), full},
		"slow first handshake": {func(w *watched) {
			w.pass(2 * s)
			w.connect()
			w.peer.Time = w.clock.Now().Wall()
		}, func(*watched) {}, 7 * s},
		"no time":                {nil, func(w *watched) { w.peer.Time = time.Time{} }, full},
		"no time before":         {func(w *watched) { w.peer.Time = time.Time{} }, func(*watched) {}, full},
		"probe read this marker": {nil, func(w *watched) { w.probe() }, 7 * s},
		"probe read smaller ID":  {func(w *watched) { w.id = 3 * testID }, func(w *watched) { w.probe() }, 7 * s},
		"probe found none":       {nil, func(w *watched) { failProbe(w, -2) }, full},
		"probe found another":    {nil, func(w *watched) { failProbe(w, 3*testID) }, full},
		"suspend":                {nil, func(w *watched) { suspend(w, 5*s) }, 7 * s},
		"over in a suspend":      {nil, func(w *watched) { suspend(w, 150*s) }, 0},
	} {
		w := newAbsent(test.before)
		test.after(w)
		if _, left := w.connect(); left != test.left {
			t.Errorf("%s: %v left, want %v", name, left, test.left)
		}
	}
}

// The last reading is the one received last, in whichever order probes are recorded.
func TestMarkerMustFollowEveryReading(t *testing.T) {
	for _, reconnects := range []bool{false, true} {
		w := newWatched()
		w.peer.Time = w.clock.Now().Wall()
		w.connect()
		early, ttl, sent := w.BeginProbe(0, w.clock.Now()), w.marker().TTL, w.clock.Now()
		w.pass(time.Minute)
		// The node's clock has stood still, so only the client's can date the reading.
		w.age -= time.Minute
		if reconnects {
			w.connect()
		} else if err := errors.Join(w.probe(), w.CheckProbe(0, early, ttl, sent)); err != nil {
			t.Fatal(err)
		}
		w.pass(20 * time.Second)
		w.id, w.age, w.peer.Time = 2*testID, 20100*time.Millisecond, w.peer.Time.Add(20200*time.Millisecond)
		w.clock.Step(w.peer.Time.Sub(w.clock.Now().Wall()))
		if _, left := w.connect(); left != 12*time.Second {
			t.Errorf("reconnects %t: %v left, want 12s", reconnects, left)
		}
	}
}

func TestRoundFromBeforeSuspendStaysInQuarantine(t *testing.T) {
	w := newAbsent(nil)
	began := w.clock.Now()
	w.pass(time.Millisecond)
	w.clock.Suspend(8 * time.Second)
	w.age, w.peer.Time = w.age+8*time.Second, w.clock.Now().Wall()
	if _, left := w.connect(); left != 0 {
		t.Errorf("%v left for a new round, want none", left)
	}
	if w.Quarantined(0, began, w.clock.Now()) == nil {
		t.Error("a round that began 5s into the quarantine counts")
	}
}

func TestQuarantineDatesOldFault(t *testing.T) {
	for name, test := range map[string]struct {
		change func(w *watched)
		why    string
	}{
		"restart":    {func(*watched) {}, "restarted 6s ago"},
		"own marker": {func(w *watched) { w.age, w.peer.Uptime = 0, time.Minute }, "restarted 1m0s ago"},
		"stopped clocks": {func(w *watched) {
			w.age, w.peer.Uptime, w.peer.Time = 0, time.Hour, w.peer.Time.Add(time.Hour)
		}, "restarted 1h0m0s ago"},
		"rounded uptime": {func(w *watched) { w.age, w.peer.Uptime = 0, 101*time.Second }, "restarted 1m40s ago"},
		"flush":          {func(w *watched) { w.peer.RunID = "a" }, "lost its data, which was noticed 5s ago"},
		"failover":       {func(w *watched) { w.age, w.peer.ReplicationID = 0, "r" }, "failed over, which was noticed 0s ago"},
		"dated flush":    {func(w *watched) { w.peer.RunID, w.age, w.wait = "a", 95*time.Second, " - 99000 1" }, "lost its data 1m35s ago"},
	} {
		w := newAbsent(nil)
		test.change(w)
		w.connect()
		if q := w.Quarantined(0, w.clock.Now(), w.clock.Now()); q == nil || q.Why != test.why {
			t.Errorf("%s: got %v, want %q", name, q, test.why)
		}
	}
}

// Each step of a probe, from reading the clock to recording the result, may be
// delayed for long, while other probes overtake it.
func TestDelayNeverFailsProbe(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, rate := range []float64{0.5, 1, 1.0099} {
		w := newWatched()
		w.connect()
		var batches [4]struct {
			step  int
			probe Probe
			ttl   int64
			now   clock.Instant
		}
		for range 100_000 {
			d := time.Duration(random.Int64N(int64(time.Millisecond) << random.IntN(17)))
			w.real, w.age = w.real.Add(d), w.age+time.Duration(float64(d)*rate)
			f := &batches[random.IntN(len(batches))]
			f.step++
			switch f.step % 4 {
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
		batch := []*node.Op{{Kind: kind, Reply: node.Reply{Vote: quorum.Granted}}, {Kind: kind, Reply: node.Reply{Vote: quorum.Denied}}}
		if NeedsProbe(batch) != grants {
			t.Errorf("%v: NeedsProbe is %t", kind, !grants)
		}
		Revoke(batch, why)
		if revoked := batch[0].Reply == (node.Reply{Vote: quorum.Unknown, Err: why}); revoked != grants || batch[1].Reply.Vote != quorum.Denied {
			t.Errorf("%v: got %v and %v", kind, batch[0].Reply, batch[1].Reply)
		}
	}
	granted := node.Reply{Vote: quorum.Granted}
	pair := []*node.Op{{Kind: node.OpAcquire, Token: "t", Reply: granted}, {Kind: node.OpRelease, Token: "t", Reply: granted}}
	Revoke(pair, why)
	if pair[1].Reply.Err != why {
		t.Error("an acquire was revoked without its release")
	}
	if !NeedsProbe(nil) {
		t.Error("a health check needs no probe")
	}
}

package lane

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestTokenStateTransitions(t *testing.T) {
	const minute = time.Minute
	acquire := &node.Op{Kind: node.OpAcquire, TTL: minute}
	extend := &node.Op{Kind: node.OpExtend, TTL: 2 * minute}
	release := &node.Op{Kind: node.OpRelease}
	granted, denied := &node.Reply{Vote: quorum.Granted}, &node.Reply{Vote: quorum.Denied}
	nothing, unknown := &node.Reply{Vote: quorum.Unknown, Nothing: true}, &node.Reply{Vote: quorum.Unknown}
	for name, c := range map[string]struct {
		happens func(ts *TokenState, on *connStatus)
		state   keyPresence
		mayCome bool // expected result of maySetLater
		lingers bool // expected result of mayOutliveRelease
		ends    time.Duration
	}{
		"unused": {func(ts *TokenState, on *connStatus) {}, neverSet, false, false, 0},
		"sent":   {func(ts *TokenState, on *connStatus) { ts.recordSend(acquire, on, 1) }, maybeSet, true, false, 1 + minute},
		"granted": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, granted, false, 5)
		}, maybeSet, false, false, 5 + minute},
		"denied": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, denied, false, 5)
		}, gone, false, false, 5 + minute},
		"rejected": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, nothing, false, 5)
		}, neverSet, false, false, 5 + minute},
		"an error": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, unknown, false, 5)
		}, maybeSet, false, false, 5 + minute},
		"connection lost": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, unknown, true, 5)
		}, maybeSet, true, false, 1 + minute},
		"connection lost, and killed": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, unknown, true, 5)
			on.fate, on.since = killed, 9
		}, maybeSet, false, false, 9 + minute},
		"connection lost, and unkillable": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, unknown, true, 5)
			on.fate, on.since = unkillable, 9
		}, maybeSet, true, true, 9 + minute},
		"unkillable until the node restarted": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, unknown, true, 5)
			on.fate, on.since, on.server.ended = unkillable, 9, true
		}, maybeSet, false, false, 9 + minute},
		"answered, then unkillable": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, granted, false, 5)
			on.fate, on.since = unkillable, 9
		}, maybeSet, false, false, 5 + minute},
		"extended": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, granted, false, 5)
			ts.recordSend(extend, on, 6)
			ts.recordReply(extend, granted, false, 8)
		}, maybeSet, false, false, 8 + 2*minute},
		"extend pending": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, granted, false, 5)
			ts.recordSend(extend, on, 6)
		}, maybeSet, false, false, 5 + 4*minute},
		"released": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, granted, false, 5)
			ts.recordReply(release, denied, false, 8)
		}, gone, false, false, 5 + minute},
		"release outcome unknown": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, granted, false, 5)
			ts.recordReply(release, unknown, false, 8)
		}, maybeSet, false, false, 5 + minute},
		"released before its acquire": {func(ts *TokenState, on *connStatus) {
			ts.recordSend(acquire, on, 1)
			ts.recordReply(acquire, unknown, true, 5)
			on.fate, on.since = unkillable, 9
			ts.recordReply(release, denied, false, 10)
		}, maybeSet, true, true, 9 + minute},
	} {
		var ts TokenState
		c.happens(&ts, &connStatus{server: &server{}})
		if ts.presence != c.state || ts.maySetLater() != c.mayCome || ts.mayOutliveRelease() != c.lingers {
			t.Errorf("%s: got state %d, maySetLater %v, mayOutliveRelease %v; want %d, %v, %v", name, ts.presence, ts.maySetLater(), ts.mayOutliveRelease(), c.state, c.mayCome, c.lingers)
		}
		if got := ts.latestExpiry(clock.Drift{}) - (clock.Drift{}).Over(ts.maxLifetime()); got != c.ends {
			t.Errorf("%s: got expiry %v, want %v", name, got, c.ends)
		}
	}
}

// A second acquire must not be sent while the first may still run, because the
// first could then set the key after the release.
func TestRestoreRequiresNoPendingAcquire(t *testing.T) {
	for name, c := range map[string]struct {
		before      requestState
		acquireConn *connStatus
		reason      error
		want        bool
	}{
		"queued":                     {before: queued},
		"sent":                       {before: sent, acquireConn: &connStatus{server: &server{}}},
		"answered":                   {before: answered, want: true},
		"never sent":                 {before: unsent, want: true},
		"connection lost":            {before: answered, acquireConn: &connStatus{server: &server{}}},
		"connection lost and killed": {before: answered, acquireConn: &connStatus{fate: killed, server: &server{}}, want: true},
		"unkillable":                 {before: answered, acquireConn: &connStatus{fate: unkillable, server: &server{}}},
		"down":                       {before: answered, reason: errors.New("refused")},
	} {
		l := New(nil, Config{Clock: clock.System{}, RejectAfter: time.Hour})
		l.state, l.reason = working, c.reason
		if c.reason != nil {
			l.state = down
		}
		ts := &TokenState{acquire: &Request{state: c.before}, acquireConn: c.acquireConn}
		got := l.Restore(&Request{Op: &node.Op{Kind: node.OpAcquire}, TokenState: ts}, l.Clock.Now())
		if got != c.want || (len(l.queue) == 1) != c.want {
			t.Errorf("%s: Restore = %v with %d requests queued, want %v", name, got, len(l.queue), c.want)
		}
	}
}

// The first copy of an acquire may have set the key even if the second is
// rejected.
func TestRejectedResendStillNeedsRelease(t *testing.T) {
	ts := TokenState{}
	op := node.Op{Kind: node.OpAcquire, TTL: time.Second}
	ts.recordSend(&op, &connStatus{fate: killed, server: &server{}}, 0)
	reply := node.Reply{Vote: quorum.Unknown, Err: errors.New("OOM"), Nothing: true}
	adjustResentReply(&op, &reply)
	ts.recordReply(&op, &reply, false, 0)
	if ts.presence != maybeSet {
		t.Error("token is not marked as needing a release")
	}
}

func TestUndoKeepsOnlyTimelyAcquireOfWaiter(t *testing.T) {
	waiter := &node.Waiter{ID: "c.1"}
	for name, test := range map[string]struct {
		waiter  *node.Waiter
		state   state
		backlog int
		want    requestState
	}{
		"waiter":     {waiter, working, maxBacklog, queued},
		"no waiter":  {nil, working, 0, unsent},
		"connecting": {waiter, connecting, 0, unsent},
		"behind":     {waiter, working, maxBacklog + 1, unsent},
	} {
		l := New(nil, Config{Clock: clock.System{}, CallerTimeout: time.Hour, RejectAfter: time.Hour})
		l.state, l.backlog["k"] = test.state, test.backlog
		req := &Request{Op: &node.Op{Kind: node.OpAcquire, Key: "k", Waiter: test.waiter}, TokenState: &TokenState{}}
		if err := l.Submit(req, l.Clock.Now()); err != nil {
			t.Fatal(err)
		}
		l.Undo(req.TokenState)
		if req.state != test.want || req.TokenState.releaseOnReply != (test.want == queued) {
			t.Errorf("%s: got state %d and releaseOnReply %t, want state %d", name, req.state, req.TokenState.releaseOnReply, test.want)
		}
	}
}

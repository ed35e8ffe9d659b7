package lane

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// What has happened to a key on one node, and what follows from it.
func TestWhatANodeMayHave(t *testing.T) {
	const minute = time.Minute
	acquire := &node.Op{Kind: node.OpAcquire, TTL: minute}
	extend := &node.Op{Kind: node.OpExtend, TTL: 2 * minute}
	release := &node.Op{Kind: node.OpRelease}
	granted, denied := &node.Reply{Vote: quorum.Granted}, &node.Reply{Vote: quorum.Denied}
	nothing, unknown := &node.Reply{Vote: quorum.Unknown, Nothing: true}, &node.Reply{Vote: quorum.Unknown}
	for name, c := range map[string]struct {
		happens func(g *Grant, on *link)
		state   grantState
		mayCome bool // so it must not be set anew, and no time is long enough
		lingers bool // so one release is not enough
		ends    time.Duration
	}{
		"nothing":  {func(g *Grant, on *link) {}, never, false, false, 0},
		"sent":     {func(g *Grant, on *link) { g.recordSend(acquire, on, 1) }, there, true, false, 1 + minute},
		"granted":  {func(g *Grant, on *link) { g.recordSend(acquire, on, 1); g.recordReply(acquire, granted, false, 5) }, there, false, false, 5 + minute},
		"denied":   {func(g *Grant, on *link) { g.recordSend(acquire, on, 1); g.recordReply(acquire, denied, false, 5) }, gone, false, false, 5 + minute},
		"refused":  {func(g *Grant, on *link) { g.recordSend(acquire, on, 1); g.recordReply(acquire, nothing, false, 5) }, never, false, false, 5 + minute},
		"an error": {func(g *Grant, on *link) { g.recordSend(acquire, on, 1); g.recordReply(acquire, unknown, false, 5) }, there, false, false, 5 + minute},
		"cut off":  {func(g *Grant, on *link) { g.recordSend(acquire, on, 1); g.recordReply(acquire, unknown, true, 5) }, there, true, false, 1 + minute},
		"cut off, and killed": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, unknown, true, 5)
			on.fate, on.since = killed, 9
		}, there, false, false, 9 + minute},
		"cut off, and at large": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, unknown, true, 5)
			on.fate, on.since = atLarge, 9
		}, there, true, true, 9 + minute},
		"at large until the node restarted": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, unknown, true, 5)
			on.fate, on.since, on.server.ended = atLarge, 9, true
		}, there, false, false, 9 + minute},
		"answered, then at large": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, granted, false, 5)
			on.fate, on.since = atLarge, 9
		}, there, false, false, 5 + minute},
		"extended": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, granted, false, 5)
			g.recordSend(extend, on, 6)
			g.recordReply(extend, granted, false, 8)
		}, there, false, false, 8 + 2*minute},
		"the extend may come yet, at its last moment": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, granted, false, 5)
			g.recordSend(extend, on, 6)
		}, there, false, false, 5 + 4*minute},
		"released": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, granted, false, 5)
			g.recordReply(release, denied, false, 8)
		}, gone, false, false, 5 + minute},
		"released, and not heard": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, granted, false, 5)
			g.recordReply(release, unknown, false, 8)
		}, there, false, false, 5 + minute},
		"released before its acquire": {func(g *Grant, on *link) {
			g.recordSend(acquire, on, 1)
			g.recordReply(acquire, unknown, true, 5)
			on.fate, on.since = atLarge, 9
			g.recordReply(release, denied, false, 10)
		}, there, true, true, 9 + minute},
	} {
		var g Grant
		c.happens(&g, &link{server: &server{}})
		if g.state != c.state || g.maySetLater() != c.mayCome || g.mayOutliveRelease() != c.lingers {
			t.Errorf("%s: state %d, may come %v, lingers %v: want %d, %v, %v", name, g.state, g.maySetLater(), g.mayOutliveRelease(), c.state, c.mayCome, c.lingers)
		}
		if got := g.latestExpiry(clock.Drift{}) - (clock.Drift{}).Over(g.maxLifetime()); got != c.ends {
			t.Errorf("%s: it ends at %v, want %v", name, got, c.ends)
		}
	}
}

// An acquire that may still be carried out is not followed by another on the same
// node: the release that undoes the second would leave the first.
func TestANodeIsHealedOnlyOnceItsAcquireIsSettled(t *testing.T) {
	for name, c := range map[string]struct {
		before callState
		set    *link
		reason error
		want   bool
	}{
		"queued":             {before: queued},
		"sent":               {before: sent, set: &link{server: &server{}}},
		"answered":           {before: answered, want: true},
		"never sent":         {before: unsent, want: true},
		"cut off":            {before: answered, set: &link{server: &server{}}},
		"cut off and killed": {before: answered, set: &link{fate: killed, server: &server{}}, want: true},
		"at large":           {before: answered, set: &link{fate: atLarge, server: &server{}}},
		"down":               {before: answered, reason: errors.New("refused")},
	} {
		l := New(nil, Config{Clock: clock.System{}, Stall: time.Hour})
		if l.state, l.reason = working, c.reason; c.reason != nil {
			l.state = down
		}
		g := &Grant{acquire: &Call{state: c.before}, set: c.set}
		got := l.Restore(&Call{Op: &node.Op{Kind: node.OpAcquire}, Grant: g}, l.Clock.Now())
		if got != c.want || (len(l.queue) == 1) != c.want {
			t.Errorf("%s: %v, and %d calls are queued, want %v", name, got, len(l.queue), c.want)
		}
	}
}

// What refuses an acquire that is sent again says nothing of the first sending.
func TestARefusedSecondSendingLeavesTheFirst(t *testing.T) {
	g := Grant{}
	op := node.Op{Kind: node.OpAcquire, TTL: time.Second}
	g.recordSend(&op, &link{fate: killed, server: &server{}}, 0)
	reply := node.Reply{Vote: quorum.Unknown, Err: errors.New("OOM"), Nothing: true}
	adjustResentReply(&op, &reply)
	g.recordReply(&op, &reply, false, 0)
	if g.state != there {
		t.Error("no release is due")
	}
}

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
		happens func(k *Key, on *link)
		state   keyState
		mayCome bool // so it must not be set anew, and no time is long enough
		lingers bool // so one release is not enough
		ends    time.Duration
	}{
		"nothing":  {func(k *Key, on *link) {}, never, false, false, 0},
		"sent":     {func(k *Key, on *link) { k.sent(acquire, on, 1) }, there, true, false, 1 + minute},
		"granted":  {func(k *Key, on *link) { k.sent(acquire, on, 1); k.answered(acquire, granted, false, 5) }, there, false, false, 5 + minute},
		"denied":   {func(k *Key, on *link) { k.sent(acquire, on, 1); k.answered(acquire, denied, false, 5) }, gone, false, false, 5 + minute},
		"refused":  {func(k *Key, on *link) { k.sent(acquire, on, 1); k.answered(acquire, nothing, false, 5) }, never, false, false, 5 + minute},
		"an error": {func(k *Key, on *link) { k.sent(acquire, on, 1); k.answered(acquire, unknown, false, 5) }, there, false, false, 5 + minute},
		"cut off":  {func(k *Key, on *link) { k.sent(acquire, on, 1); k.answered(acquire, unknown, true, 5) }, there, true, false, 1 + minute},
		"cut off, and killed": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, unknown, true, 5)
			on.fate, on.since = killed, 9
		}, there, false, false, 9 + minute},
		"cut off, and at large": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, unknown, true, 5)
			on.fate, on.since = atLarge, 9
		}, there, true, true, 9 + minute},
		"at large until the node restarted": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, unknown, true, 5)
			on.fate, on.since, on.server.ended = atLarge, 9, true
		}, there, false, false, 9 + minute},
		"answered, then at large": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, granted, false, 5)
			on.fate, on.since = atLarge, 9
		}, there, false, false, 5 + minute},
		"extended": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, granted, false, 5)
			k.sent(extend, on, 6)
			k.answered(extend, granted, false, 8)
		}, there, false, false, 8 + 2*minute},
		"the extend may come yet, at its last moment": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, granted, false, 5)
			k.sent(extend, on, 6)
		}, there, false, false, 5 + 4*minute},
		"released": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, granted, false, 5)
			k.answered(release, denied, false, 8)
		}, gone, false, false, 5 + minute},
		"released, and not heard": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, granted, false, 5)
			k.answered(release, unknown, false, 8)
		}, there, false, false, 5 + minute},
		"released before its acquire": {func(k *Key, on *link) {
			k.sent(acquire, on, 1)
			k.answered(acquire, unknown, true, 5)
			on.fate, on.since = atLarge, 9
			k.answered(release, denied, false, 10)
		}, there, true, true, 9 + minute},
	} {
		var k Key
		c.happens(&k, &link{server: &server{}})
		if k.state != c.state || k.mayCome() != c.mayCome || k.lingers() != c.lingers {
			t.Errorf("%s: state %d, may come %v, lingers %v: want %d, %v, %v", name, k.state, k.mayCome(), k.lingers(), c.state, c.mayCome, c.lingers)
		}
		if got := k.ends(clock.Drift{}) - (clock.Drift{}).Over(k.lasts()); got != c.ends {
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
		k := &Key{acquire: &Call{state: c.before}, set: c.set}
		got := l.Restore(&Call{Op: &node.Op{Kind: node.OpAcquire}, Key: k}, l.Clock.Now())
		if got != c.want || (len(l.queue) == 1) != c.want {
			t.Errorf("%s: %v, and %d calls are queued, want %v", name, got, len(l.queue), c.want)
		}
	}
}

// What refuses an acquire that is sent again says nothing of the first sending.
func TestARefusedSecondSendingLeavesTheFirst(t *testing.T) {
	k := Key{}
	op := node.Op{Kind: node.OpAcquire, TTL: time.Second}
	k.sent(&op, &link{fate: killed, server: &server{}}, 0)
	reply := node.Reply{Vote: quorum.Unknown, Err: errors.New("OOM"), Nothing: true}
	once(&op, &reply)
	k.answered(&op, &reply, false, 0)
	if k.state != there {
		t.Error("no release is due")
	}
}

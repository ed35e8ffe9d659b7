package redisnode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/internal/lane"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Redis takes TTLs in whole milliseconds. Rounding down could expire a key
// earlier than the client expects, and a TTL of 0 would delete it.
func TestSendRoundsTTLUpToMilliseconds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
		for i, test := range []struct {
			ttl  time.Duration
			want string
		}{
			{1, "1"},
			{999 * time.Microsecond, "1"},
			{time.Millisecond, "1"},
			{time.Millisecond + 1, "2"},
			{1500 * time.Microsecond, "2"},
			{time.Second, "1000"},
			{time.Second + 1, "1001"},
			{10*time.Second - 1, "10000"},
			{10 * time.Second, "10000"},
			{maxTTLLimit, "31536000000"},
		} {
			if got := ceilMillis(test.ttl); fmt.Sprint(got) != test.want {
				t.Errorf("%v is %d ms, want %s", test.ttl, got, test.want)
			}
			key := fmt.Sprint(i)
			batchtest.Send(t, c, batchtest.Acquire(key, "a", test.ttl), batchtest.Extend(key, "a", test.ttl))
			sets, calls := s.Log("set"), s.Log("eval", "evalsha")
			if args := sets[len(sets)-1].Args; !slices.Equal(args, []string{key, "a", "nx", "px", test.want, "get"}) {
				t.Errorf("%v: SET %q", test.ttl, args)
			}
			if args := calls[len(calls)-1].Args; args[len(args)-1] != test.want {
				t.Errorf("%v: extended by %s", test.ttl, args[len(args)-1])
			}
		}
	})
}

// A batch uses one script call for all its releases and one for all its
// extensions.
func TestBatchHasOneCallPerScript(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
		batchtest.Send(t, c, batchtest.Extend("w", "t", time.Minute), batchtest.Release("w", "t"))
		var ops []node.Op
		for _, kind := range []node.OpKind{node.OpAcquire, node.OpExtend, node.OpRelease} {
			for i := range lane.MaxBatchSize / 3 {
				ops = append(ops, node.Op{Kind: kind, Key: fmt.Sprint(kind, i), Token: "t", TTL: time.Minute})
			}
		}
		before := len(s.Log())
		batchtest.Send(t, c, ops...)
		if got := len(s.Log()) - before; got != lane.MaxBatchSize/3+2 {
			t.Errorf("got %d requests, want one per acquire plus two script calls", got)
		}
	})
}

// Except in cluster mode, a batch uses one call per script for any number of
// locks.
func TestFencedBatchCombinesScriptCalls(t *testing.T) {
	for name, kind := range batchtest.FakeKinds {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, kind.Server)
				o := batchtest.FakeOptions(s, 0)
				o.Protocol = kind.Protocol
				batchtest.CheckFenced(t, batchtest.Connect(t, New(o), batchtest.Limit), lane.MaxBatchSize, func(key string) string { return string(batchtest.TokenOn(s, key)) })
				n := len(s.Log("eval", "evalsha"))
				switch {
				case !kind.Server.Cluster && n != 2*4+2: // two scripts are resent after NOSCRIPT
					t.Errorf("got %d script calls, want one per batch plus two resends", n)
				case kind.Server.Cluster && n < 2*4*lane.MaxBatchSize:
					t.Errorf("got %d script calls, want at least one per operation", n)
				}
			})
		})
	}
}

package batchtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// FenceNow returns the fencing token that a client would propose now.
func FenceNow() fence.Token { return fence.Token(time.Now().UnixMicro()) }

// Fenced returns op with a fence counter and the fencing token f.
func Fenced(op node.Op, f fence.Token) node.Op {
	op.Counter, op.CounterTTL, op.Fence = stored.Counter(op.Key), time.Hour, f
	return op
}

// Stamp returns an operation that raises the fence counter of key to f.
func Stamp(key string, token node.Token, f fence.Token) node.Op {
	return Fenced(node.Op{Kind: node.OpStamp, Key: key, Token: token}, f)
}

// CheckFenced sends batches of size fenced acquires, stamps, extensions and
// releases on c, and checks the replies and fence counters. held returns a
// key's value on the server.
func CheckFenced(t *testing.T, c node.Conn, size int, held func(key string) string) {
	t.Helper()
	now := FenceNow()
	for round := range 2 {
		var acquires, stamps, extends, releases []node.Op
		for i := range size {
			key := fmt.Sprint("many", i)
			f := now + fence.Token(i*10+round)
			acquires = append(acquires, Fenced(Acquire(key, "t", time.Minute), f))
			stamps = append(stamps, Stamp(key, "t", f+5))
			extends = append(extends, Fenced(Extend(key, "t", time.Hour), 0))
			releases = append(releases, Release(key, "t"))
		}
		if round == 1 { // the counters now exceed the proposed fencing tokens
			for i := range acquires {
				stamps[i].Fence = now + fence.Token(i*10+6)
			}
		}
		for _, batch := range [][]node.Op{acquires, stamps, extends, releases} {
			for i, op := range Send(t, c, batch...) {
				want := node.Reply{Vote: quorum.Granted}
				if op.Kind == node.OpAcquire {
					want.Fence = now + fence.Token(i*10+6*round)
				}
				if op.Reply != want {
					t.Fatalf("round %d, %v of %q: %+v, want %+v", round, op.Kind, op.Key, op.Reply, want)
				}
				if op.Kind == node.OpStamp {
					if got := held(op.Counter); got != op.Fence.String() {
						t.Errorf("round %d: %q is %s, want %s", round, op.Counter, got, op.Fence)
					}
				}
			}
		}
	}
}

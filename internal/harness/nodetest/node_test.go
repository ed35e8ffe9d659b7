package nodetest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func connect(t *testing.T, n *Node) node.Conn {
	t.Helper()
	c, err := n.Connect(context.Background(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func acquire(token node.Token) []*node.Op {
	return []*node.Op{{Kind: node.OpAcquire, Key: "k", Token: token, TTL: time.Minute}}
}

func TestResumedNodeExecutesQueuedBatchesUnlessKilled(t *testing.T) {
	for _, c := range []struct{ goesOnFirst, kill bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		bubble.Test(t, func(t *testing.T) {
			n := New("n1")
			old := connect(t, n)
			resume := n.Stop()
			sent := make(chan error, 1)
			go func() { sent <- old.Send(context.Background(), acquire("t")) }()
			synctest.Wait()
			if c.goesOnFirst {
				resume()
			}
			old.Close()
			if err := <-sent; err == nil {
				t.Fatal("Send succeeded on a stopped node")
			}
			if !c.goesOnFirst {
				resume()
			}
			if c.kill {
				if err := connect(t, n).Kill(context.Background(), old.Peer().ID); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Second)
			if token, _ := n.Get("k"); (token == "t") == c.kill {
				t.Errorf("%+v: the key holds %q", c, token)
			}
		})
	}
}

func TestRestartChangesRunIDAndOptionallyKeepsKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New("n1")
		c := connect(t, n)
		if err := c.Send(context.Background(), acquire("t")); err != nil {
			t.Fatal(err)
		}
		n.Restart(true)
		if token, _ := n.Get("k"); token != "t" {
			t.Error("Restart(true) lost the key")
		}
		n.Restart(false)
		if names := n.Keys(); len(names) > 0 {
			t.Errorf("Restart(false) kept keys %q", names)
		}
		if err := c.Send(context.Background(), nil); !errors.Is(err, errEnded) {
			t.Errorf("Send on an old connection = %v, want a reset", err)
		}
		now := connect(t, n).Peer()
		if was := c.Peer(); now.RunID == was.RunID || now.Uptime >= was.Uptime {
			t.Errorf("Peer = %+v, want a new run ID and less uptime than %+v", now, was)
		}
	})
}

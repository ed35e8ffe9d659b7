package nodetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// What is sent at once on a connection arrives, and is answered, in the order of
// sending, though what comes later would be faster; the end of the connection is that
// of all of it.
func TestFlightsAreCarriedOutAndAnsweredInTheOrderOfSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New("n1")
		way := n.Way()
		for name, to := range map[string]node.Node{"the node": n, "a way to it": way} {
			c, err := to.Connect(t.Context(), time.Second)
			if err != nil {
				t.Fatal(err)
			}
			var sends sync.WaitGroup
			var mu sync.Mutex // guards failed
			failed := 0
			var sent []*node.Op
			send := func(i int) {
				op := node.Op{Kind: node.OpAcquire, Key: fmt.Sprint(name, i), Token: "t", TTL: time.Hour}
				sent = append(sent, &op)
				before := sent[:i]
				sends.Go(func() {
					err := c.Send(context.Background(), []*node.Op{&op})
					mu.Lock()
					defer mu.Unlock()
					if err != nil {
						failed++
						return
					}
					for _, earlier := range before {
						if earlier.Reply.Vote != quorum.Granted {
							t.Errorf("%s: the answer to %s comes before that to %s", name, op.Key, earlier.Key)
						}
					}
				})
				synctest.Wait()
			}
			done := len(n.Log())
			for i := range 4 { // each is faster than the one before it, on its way and back
				faster := time.Duration(4-i) * 10 * time.Millisecond
				n.Set(func(b *Behaviour) { b.Late, b.Lag = faster, faster })
				way.Set(faster, false)
				send(i)
			}
			sends.Wait()
			var carried []string
			for _, op := range n.Log()[done:] {
				carried = append(carried, op.Key)
			}
			if failed > 0 {
				t.Errorf("%s: %d have failed", name, failed)
			}
			if !slices.IsSorted(carried) || len(carried) != 4 {
				t.Errorf("%s: %q are carried out in this order", name, carried)
			}

			resume := n.Stop()
			send(4)
			send(5)
			sends.Wait() // for the limit
			if failed != 2 {
				t.Errorf("%s: %d have failed on a node that is stopped, want 2", name, failed)
			}
			resume()
			c.Close()
			time.Sleep(time.Second)
		}
	})
}

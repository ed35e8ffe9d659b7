package nodetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

var (
	_ optional.Pipeliner = (*conn)(nil)
	_ optional.Idler     = (*conn)(nil)
)

// Concurrent batches on one connection execute and complete in the order sent,
// even if later batches have shorter delays. When the connection times out, all
// pending batches fail.
func TestConnPreservesBatchOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New("n1")
		way := n.Way()
		for name, to := range map[string]node.Node{"Node": n, "Way": way} {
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
							t.Errorf("%s: reply to %s arrived before reply to %s", name, op.Key, earlier.Key)
						}
					}
				})
				synctest.Wait()
			}
			done := len(n.Log())
			for i := range 4 { // each batch has shorter request and reply delays than the last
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
				t.Errorf("%s: %d sends failed, want 0", name, failed)
			}
			if !slices.IsSorted(carried) || len(carried) != 4 {
				t.Errorf("%s: executed %q, want 4 keys in sorted order", name, carried)
			}

			resume := n.Stop()
			send(4)
			send(5)
			sends.Wait() // until the connection times out
			if failed != 2 {
				t.Errorf("%s: %d sends failed on a stopped node, want 2", name, failed)
			}
			resume()
			c.Close()
			time.Sleep(time.Second)
		}
	})
}

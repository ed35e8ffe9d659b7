package nodes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// A Happening records the injection of one fault into a group of nodes.
type Happening struct {
	Began time.Time   // just before injection
	Done  time.Time   // if Fault.Lasts, when injection finished; otherwise when all nodes replied again
	Back  []time.Time // when each node replied again; nil if Fault.Lasts
	Proof string      // evidence that the fault took effect on the first node
}

// Happen injects f into the given nodes concurrently, or heals them if f is
// [Heal], and verifies the effect. It requires at least one node. lag is the
// reply delay for [Lag]. Happen calls begun just before the injection. The
// error names each node on which a step failed, with the cause.
func Happen(ctx context.Context, which []*Node, f Fault, lag time.Duration, begun func(time.Time)) (h Happening, err error) {
	each := func(do func(i int, n *Node) error) error {
		errs := make([]error, len(which))
		var group sync.WaitGroup
		for i, n := range which {
			group.Go(func() {
				if err := do(i, n); err != nil {
					errs[i] = fmt.Errorf("%s: %w", n.Addr(), err)
				}
			})
		}
		group.Wait()
		return errors.Join(errs...)
	}
	err = each(func(_ int, n *Node) error { return n.recordBaseline(ctx, f) })
	h.Began = time.Now()
	begun(h.Began)
	if err == nil {
		err = each(func(_ int, n *Node) error { return n.inject(ctx, f, lag) })
	}
	h.Done = time.Now()
	if err != nil {
		return h, err
	}
	proofs, back := make([]string, len(which)), make([]time.Time, len(which))
	err = each(func(i int, n *Node) (err error) {
		proofs[i], err = n.proof(ctx, f, lag)
		back[i] = time.Now()
		return err
	})
	h.Proof = proofs[0]
	if !f.Lasts() {
		h.Done, h.Back = time.Now(), back
	}
	return h, err
}

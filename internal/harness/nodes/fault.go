package nodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// A Fault names a failure that can be injected into a node.
type Fault string

// The supported faults.
const (
	Kill    Fault = "kill"    // kill the process; Heal restarts it
	Restart Fault = "restart" // kill the process and restart it immediately
	Wipe    Fault = "wipe"    // like Restart, but delete the data
	Flush   Fault = "flush"   // delete all keys from the running server
	Stop    Fault = "stop"    // pause the process
	Unplug  Fault = "unplug"  // disconnect the container from its networks
	Cut     Fault = "cut"     // reset existing and new connections
	Hole    Fault = "hole"    // drop requests
	Mute    Fault = "mute"    // execute requests but drop the replies
	Lag     Fault = "lag"     // delay replies
	Heal    Fault = "heal"    // end the node's current fault
)

// Faults lists every Fault, including Heal, in display order.
var Faults = []Fault{Kill, Restart, Wipe, Flush, Stop, Unplug, Cut, Hole, Mute, Lag, Heal}

// Lasts reports whether f persists until the node is healed.
func (f Fault) Lasts() bool { return f != Restart && f != Wipe && f != Flush && f != Heal }

// Restarts reports whether f replaces the server process.
func (f Fault) Restarts() bool { return f == Kill || f == Restart || f == Wipe }

// Silences reports whether f prevents a node from replying.
func (f Fault) Silences() bool { return f != Lag && f != Flush && f != Heal }

// OnTheWay reports whether f is a network fault that requires [Node.Proxy].
func (f Fault) OnTheWay() bool { return f == Cut || f == Hole || f == Mute || f == Lag }

const (
	// defaultProbeTimeout is long enough for a healthy node on a busy machine to reply.
	defaultProbeTimeout = 300 * time.Millisecond
	// canary is a key written before a Wipe or Flush to verify that the data is lost.
	canary = "quorumlock:to-be-forgotten"
)

// Fault returns the node's current fault, or "" if it has none.
func (n *Node) Fault() Fault { return n.fault }

// inject injects f into the node or, if f is Heal, ends its current fault. lag
// is the reply delay for Lag.
func (n *Node) inject(ctx context.Context, f Fault, lag time.Duration) error {
	if f == Heal {
		f, n.fault = n.fault, ""
		return n.heal(ctx, f)
	}
	n.fault = f // set first: a partly injected fault also needs healing
	var err error
	switch f {
	case Kill:
		err = n.Kill(ctx)
	case Restart:
		err = errors.Join(n.Kill(ctx), n.Restart(ctx, redisproc.Keep))
	case Wipe:
		err = n.Restart(ctx, redisproc.Wipe)
	case Flush:
		err = n.withClient(func(d Direct) error { return d.FlushAll(ctx).Err() })
	case Stop:
		err = n.Pause(ctx)
	case Unplug:
		err = n.Disconnect(ctx)
	case Cut:
		n.Proxy.Cut()
	case Hole:
		n.Proxy.Hole(redisproc.Requests)
	case Mute:
		n.Proxy.Hole(redisproc.Replies)
	case Lag:
		n.Proxy.Lag(n.Far + lag)
	}
	if err == nil && !f.Lasts() {
		n.fault = ""
	}
	return err
}

// heal ends the fault f. The node may not be reachable immediately afterward.
func (n *Node) heal(ctx context.Context, f Fault) error {
	switch f {
	case "", Flush:
		return nil
	case Kill, Restart, Wipe:
		return n.Restart(ctx, redisproc.Keep)
	case Stop:
		return n.Resume(ctx)
	case Unplug:
		return n.Connect(ctx)
	}
	n.Proxy.Heal()
	n.Proxy.Lag(n.Far)
	return nil
}

// recordBaseline records the state needed to verify a restart or a loss of data: the
// run ID and a canary key. Call it before injecting f.
func (n *Node) recordBaseline(ctx context.Context, f Fault) (err error) {
	n.hasCanary = (f == Wipe || f == Flush) && n.fault != Kill
	if !f.Restarts() && f != Flush || n.fault == Kill {
		return nil
	}
	return n.withClient(func(d Direct) error {
		fields, err := d.Fields(ctx, "server")
		n.run = fields["run_id"]
		if err == nil && n.hasCanary {
			err = d.Set(ctx, canary, "v", time.Minute).Err()
		}
		return err
	})
}

// proof verifies that f took effect and returns a description of the evidence.
// It returns an error if the effect cannot be observed.
func (n *Node) proof(ctx context.Context, f Fault, lag time.Duration) (proof string, err error) {
	switch {
	case f == Lag:
		err = n.withClient(func(d Direct) error {
			took, err := d.RoundTrip(ctx)
			if err == nil && took < lag {
				err = fmt.Errorf("replies are not delayed: PING took %v", took)
			}
			proof = fmt.Sprintf("PING takes %v", took.Round(time.Millisecond))
			return err
		})
		return proof, err
	case f.Lasts():
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(n.ProbeTimeout, defaultProbeTimeout))
		defer cancel()
		if n.Answers(ctx) {
			return "", errors.New("node still replies to PING")
		}
		return "PING is not answered", nil
	}
	if err := waitReady(ctx, n.Way()); err != nil || f == Heal {
		return "PING is answered", err
	}
	proof = "new run_id"
	if f == Flush {
		proof = "same run_id"
	}
	if n.hasCanary {
		proof += ", and the canary key is gone"
	}
	return proof, n.withClient(func(d Direct) error {
		fields, err := d.Fields(ctx, "server")
		switch restarted := fields["run_id"] != n.run; {
		case err != nil:
			return err
		case f.Restarts() && !restarted:
			return errors.New("node did not restart: run_id is unchanged")
		case !f.Restarts() && restarted:
			return errors.New("node restarted: run_id has changed")
		case !n.hasCanary:
			return nil
		}
		kept, err := d.Exists(ctx, canary).Result()
		if kept != 0 {
			err = errors.New("node kept its data: the canary key still exists")
		}
		return err
	})
}

// withClient calls fn with a temporary client that connects through the node's
// proxy, if it has one.
func (n *Node) withClient(fn func(Direct) error) error {
	d := Client(n.Way())
	defer d.Close()
	return fn(d)
}

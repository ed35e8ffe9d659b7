package scene

import (
	"fmt"
	"strings"
	"time"
)

// writeLatency is the time that a write takes to reach the database. A pause can
// begin in this window, after the holder has checked its lease.
const writeLatency = 200 * time.Millisecond

// acquireTimeout is the timeout for acquiring the lock.
const acquireTimeout = 10 * time.Second

// Script returns a script that reproduces the scenario in package sim.
func (s Settings) Script() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("# A is c1, B is c2. To run: go test ./test/sim -run TestScript -sim.script FILE -v")
	line("timely\nkeeping")
	if s.Database != Ignores {
		line("fenced")
	}
	lease := seconds(s.Lease)
	line("nodes %d\nttl %v\nmaxttl %v\ndelay 10us", s.Nodes, lease, lease)
	for i, at := range []time.Duration{0, seconds(s.Comes)} {
		step := func(format string, args ...any) { line("at %v c%d %s", at, i+1, fmt.Sprintf(format, args...)) }
		step("acquire stock %v", acquireTimeout)
		if s.Renew {
			step("keep stock")
		}
		if s.Database == Entry {
			step("write stock # register the fencing token and read the stock")
		}
		step("work stock %v", seconds(s.Work)-writeLatency)
		if s.Asks {
			step("check stock")
		}
		step("work stock %v # the write is in flight", writeLatency)
		step("write stock")
		step("release stock")
	}
	if s.PauseFor > 0 {
		line("at %v for %v pause c1", seconds(s.Pause), seconds(s.PauseFor))
	}
	for _, d := range s.Down {
		away := time.Minute
		if d.Back != 0 {
			away = seconds(d.Back) - seconds(d.At)
		}
		line("at %v for %v wipe n%d", seconds(d.At), away, d.Node)
	}
	return b.String()
}

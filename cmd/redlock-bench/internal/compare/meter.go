package compare

import (
	"context"
	"os"
	"runtime"
	"strconv"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// A meter reads the resource usage of this process, the servers and the
// machine.
type meter struct {
	servers []nodes.Direct
	pids    []int // server process IDs, if this program spawned the servers
}

// A reading is a snapshot of cumulative resource usage. CPU times are in
// seconds. Unavailable values are negative.
type reading struct {
	at             time.Duration // since the load began
	own, others    float64       // CPU time of this process and of unrelated programs
	served         float64       // CPU time of the servers
	allocs, bytes  uint64
	commands, wire int64 // commands processed and bytes transferred by the servers
}

// unknown marks a value that could not be read.
const unknown = -1

// read returns the current resource usage. Querying the servers uses resources
// too, so read does it outside the measured period: before reading the local
// counters if begins is true, and afterward otherwise.
func (m meter) read(ctx context.Context, c *load.Pool, begins bool) (r reading) {
	if begins {
		r.commands, r.wire = m.traffic(ctx, true)
	}
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	r.allocs, r.bytes = mem.Mallocs, mem.TotalAlloc
	r.at = c.Now()
	r.own, r.served = cpuTime(os.Getpid()), unknown
	if len(m.pids) > 0 {
		r.served = cpuTime(m.pids...)
	}
	r.others = unknown
	if all, err := cpu.Times(false); err == nil && len(all) > 0 && r.own >= 0 {
		t := all[0]
		busy := t.User + t.System + t.Nice + t.Irq + t.Softirq + t.Steal // User already includes guest time
		r.others = busy - r.own - max(r.served, 0) - max(cpuTime(os.Getppid()), 0)
	}
	if !begins {
		r.commands, r.wire = m.traffic(ctx, false)
	}
	return r
}

// cpuTime returns the total CPU time of the processes in seconds, or unknown on
// error.
func cpuTime(pids ...int) (sum float64) {
	for _, pid := range pids {
		p, err := process.NewProcess(int32(pid))
		if err != nil {
			return unknown
		}
		t, err := p.Times()
		if err != nil {
			return unknown
		}
		sum += t.User + t.System
	}
	return sum
}

// traffic returns the servers' total commands and network bytes, or unknown on
// error. If asking is true, it adds the cost of its own INFO query, which the
// servers count only after replying.
func (m meter) traffic(ctx context.Context, asking bool) (commands, wire int64) {
	ctx, cancel := context.WithTimeout(ctx, cluster.ConnectTimeout)
	defer cancel()
	for _, d := range m.servers {
		fields, err := d.Fields(ctx, "stats")
		if err != nil {
			return unknown, unknown
		}
		if asking {
			commands++
			for name, value := range fields {
				wire += int64(len(name) + len(value) + len(":\r\n"))
			}
		}
		for name, to := range map[string]*int64{
			"total_commands_processed": &commands, "total_net_input_bytes": &wire, "total_net_output_bytes": &wire,
		} {
			n, err := strconv.ParseInt(fields[name], 10, 64)
			if err != nil {
				return unknown, unknown
			}
			*to += n
		}
	}
	return commands, wire
}

// costOf returns the resource usage per cycle between two readings, or nil if
// cycles is zero.
func costOf(from, to reading, cycles int64) part {
	if cycles == 0 {
		return nil
	}
	each := func(n float64) float64 { return n / float64(cycles) }
	c := part{
		"client_cpu_us": each((to.own - from.own) * 1e6), "allocations": each(float64(to.allocs - from.allocs)),
		"allocated_bytes": each(float64(to.bytes - from.bytes)),
	}
	if from.served >= 0 && to.served >= 0 {
		c["server_cpu_us"] = each((to.served - from.served) * 1e6)
	}
	if from.commands >= 0 && to.commands >= 0 {
		c["server_commands"], c["wire_bytes"] = each(float64(to.commands-from.commands)), each(float64(to.wire-from.wire))
	}
	return c
}

// othersOf returns the average number of cores that other programs used between
// two readings, or nil if it is unknown. Local servers that this program did
// not start count as other programs.
func othersOf(from, to reading) part {
	if from.others < 0 || to.others < 0 {
		return nil
	}
	return part{"cores": max(0, to.others-from.others) / (to.at - from.at).Seconds()}
}

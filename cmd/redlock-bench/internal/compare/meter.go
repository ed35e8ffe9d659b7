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
	"github.com/quorumlock/quorumlock/internal/nodes"
)

// meter reads what this process, the servers and the machine have used.
type meter struct {
	servers []nodes.Direct
	pids    []int // of the servers, where they are ours
}

// reading is what had been used at one moment. Times are in seconds of a processor; what
// cannot be read is below 0.
type reading struct {
	at             time.Duration // since the load began
	own, others    float64       // others: with neither this program nor its servers
	served         float64       // by the servers
	allocs, bytes  uint64
	commands, wire int64 // of the servers
}

// unknown is a reading that could not be taken.
const unknown = -1

// read returns the current counters. To keep its queries out of the measurement, it
// queries the servers first if the reading begins the measurement, and last otherwise.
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
		busy := t.User + t.System + t.Nice + t.Irq + t.Softirq + t.Steal // a guest's time is in the user's
		r.others = busy - r.own - max(r.served, 0) - max(cpuTime(os.Getppid()), 0)
	}
	if !begins {
		r.commands, r.wire = m.traffic(ctx, false)
	}
	return r
}

// used is the processor time of processes together.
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

// traffic is how many commands the servers have run and how many bytes went over the wire,
// with what it takes to ask, which counts later, or without.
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

// costOf is what each of so many cycles took between two readings.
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

// othersOf is who else was busy between two readings; nil if that is not known. Where the
// servers are not ours they may be among them.
func othersOf(from, to reading) part {
	if from.others < 0 || to.others < 0 {
		return nil
	}
	return part{"cores": max(0, to.others-from.others) / (to.at - from.at).Seconds()}
}

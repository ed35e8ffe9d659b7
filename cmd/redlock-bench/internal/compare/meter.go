package compare

import (
	"context"
	"os"
	"runtime"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

// A meter reads the resource usage of this process, the servers and the machine.
type meter struct {
	servers []nodes.Direct // a client for each server, to query INFO
	pids    []int          // server process IDs, if this program spawned the servers
	down    []int          // indexes of the servers that were unavailable before the measurement
}

// A reading is a snapshot of cumulative resource usage. CPU times are in
// seconds. Unavailable values are negative.
type reading struct {
	at            time.Duration // when the reading was taken, as time since the load began
	own, others   float64       // CPU seconds so far: own of this process, others of unrelated programs
	spawned       float64       // CPU seconds so far of the servers that this program spawned, or unknown
	allocs, bytes uint64        // this process's heap allocations: allocs is their number, bytes their total size
	servers       []serverInfo  // each server's INFO counters
}

// unknown marks a value that could not be read.
const unknown = -1

// begin returns the resource usage at the start of a measured period. It queries the servers first,
// so that the cost of the queries falls outside the period.
func (m meter) begin(ctx context.Context, c *load.Pool) reading {
	servers := m.serversBefore(ctx)
	r := m.readLocal(c)
	r.servers = servers
	return r
}

// readLocal returns this machine's resource usage, timed by c. It does not wait for any server.
func (m meter) readLocal(c *load.Pool) (r reading) {
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	r.allocs, r.bytes = mem.Mallocs, mem.TotalAlloc
	r.at = c.Now()
	r.own, r.spawned = cpuTime(os.Getpid()), unknown
	if len(m.pids) > 0 {
		r.spawned = cpuTime(m.pids...)
	}
	r.others = unknown
	if all, err := cpu.Times(false); err == nil && len(all) > 0 && r.own >= 0 {
		t := all[0]
		busy := t.User + t.System + t.Nice + t.Irq + t.Softirq + t.Steal // User already includes guest time
		r.others = busy - r.own - max(r.spawned, 0) - max(cpuTime(os.Getppid()), 0)
	}
	return r
}

// cpuTime returns the total CPU time of the processes in seconds, or unknown on error.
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

// serverCPU returns the CPU time in seconds that the servers used between two readings, or unknown.
func serverCPU(from, to reading) float64 {
	if from.spawned >= 0 && to.spawned >= 0 {
		return to.spawned - from.spawned
	}
	return growth(from.servers, to.servers, "used_cpu_sys", "used_cpu_user")
}

// costOf returns the CPU time, allocations and traffic per cycle between two readings, or nil if cycles is zero.
func costOf(from, to reading, cycles int64) part {
	if cycles == 0 {
		return nil
	}
	each := func(n float64) float64 { return n / float64(cycles) }
	c := part{
		"client_cpu_us": each((to.own - from.own) * 1e6), "allocations": each(float64(to.allocs - from.allocs)),
		"allocated_bytes": each(float64(to.bytes - from.bytes)),
	}
	if seconds := serverCPU(from, to); seconds >= 0 {
		c["server_cpu_us"] = each(seconds * 1e6)
	}
	commands := growth(from.servers, to.servers, "total_commands_processed")
	wire := growth(from.servers, to.servers, "total_net_input_bytes", "total_net_output_bytes")
	if commands >= 0 && wire >= 0 {
		c["server_commands"], c["wire_bytes"] = each(commands), each(wire)
	}
	return c
}

// othersOf returns, under the key "cores", the average number of cores that other programs used between two
// readings, or nil if it is unknown. Local servers that this program did not start count as other programs.
func othersOf(from, to reading) part {
	if from.others < 0 || to.others < 0 {
		return nil
	}
	return part{"cores": max(0, to.others-from.others) / (to.at - from.at).Seconds()}
}

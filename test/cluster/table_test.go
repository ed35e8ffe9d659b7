package cluster

import (
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// A row defines a scenario and the backends that it runs on.
type row struct {
	name    string
	durable bool // nodes persist their data, and clients set DurableNodes
	clocks  bool // nodes have adjustable clocks
	run     func(*scenario)

	// serial disables t.Parallel for the scenario. The test process proxies
	// every connection. With the race detector on two cores, it cannot serve the
	// handshakes of two large scenarios before they time out.
	serial bool

	// short lists the backends on which the scenario also runs with go test
	// -short.
	short []string

	// skip maps backend names to the reason for skipping the scenario there.
	skip map[string]string
}

// The names of the backends.
const (
	onProcesses  = "processes"
	onContainers = "containers"
	onCompose    = "compose"
)

// Reasons for skipping a scenario on a backend.
const (
	noNetwork      = "a process cannot be detached from the network; the proxy scenarios cover partitions"
	oneClock       = "containers share the host's clock, and the clock shim is built for the host's libraries"
	keepsData      = "the masters of docker-compose.cluster.yml are durable"
	notOnServers   = "the fault is not on a server; covered by TestProcesses"
	alreadyCovered = "does not depend on Compose; covered by TestContainers"
)

// skipCompose skips a scenario on Compose, which differs from the containers
// backend only in how the containers are created. The scenarios in which
// masters fail and recover are enough to test the Compose file.
var skipCompose = map[string]string{onCompose: alreadyCovered}

// skipContainers skips a scenario whose faults are all in the clients or their proxies.
var skipContainers = map[string]string{onContainers: notOnServers, onCompose: notOnServers}

// With -short, masters are killed on every backend.
var (
	processesOnly = []string{onProcesses}
	allBackends   = []string{onProcesses, onContainers, onCompose}
)

// table lists the scenarios.
var table = []row{
	{name: "one master is killed", durable: true, serial: true, run: killed(1), skip: skipCompose},
	{name: "two masters are killed", durable: true, serial: true, short: allBackends, run: killed(2)},
	{name: "a majority is killed and comes back with its data", durable: true, serial: true, run: majority},
	{name: "a majority is killed and comes back empty", serial: true, run: majority, skip: map[string]string{onCompose: keepsData}},
	{name: "all masters are restarted, one after the other", durable: true, run: rolling},
	{name: "two masters pause", durable: true, run: paused},
	{name: "two masters are taken off the network", durable: true, run: disconnected, skip: map[string]string{onProcesses: noNetwork}},
	{name: "two masters are cut off", durable: true, run: links("connections cut and refused", (*redisproc.Proxy).Cut,
		func(t redisproc.Tally) int { return t.Cut + t.Refused }), skip: skipContainers},
	{name: "requests to two masters are dropped", durable: true, run: links("bytes dropped", hole(redisproc.Requests),
		func(t redisproc.Tally) int { return t.Swallowed }), skip: skipContainers},
	{name: "replies from two masters are dropped", durable: true, run: links("bytes dropped", hole(redisproc.Replies),
		func(t redisproc.Tally) int { return t.Swallowed }), skip: skipContainers},
	{name: "two masters are slow", durable: true, run: links("replies delayed", slow,
		func(t redisproc.Tally) int { return t.Lagged }), skip: skipContainers},
	{name: "two masters are read-only", durable: true, run: refused(readOnly), skip: skipCompose},
	{name: "two masters are out of memory", durable: true, run: refused(outOfMemory), skip: skipCompose},
	{name: "two masters reject the password", durable: true, run: refused(password), skip: skipCompose},
	{name: "two masters are busy", durable: true, run: refused(busy), skip: skipCompose},
	{name: "client clocks are skewed", durable: true, run: clientClocks, skip: skipContainers},
	{name: "clocks of masters are stepped", durable: true, clocks: true, run: nodeClocks,
		skip: map[string]string{onContainers: oneClock, onCompose: oneClock}},
	{name: "a replica is promoted behind one address", run: promoted, skip: map[string]string{onCompose: keepsData}},
	{name: "a client pauses past its lease with fencing", durable: true, short: processesOnly, run: staleWrite, skip: skipContainers},
	{name: "a client pauses past its lease without fencing", durable: true, run: unfencedWrite, skip: skipContainers},
	{name: "clients are killed while holding locks", durable: true, run: holderKilled, skip: skipContainers},
}

func TestProcesses(t *testing.T) { run(t, processes(t)) }

func TestContainers(t *testing.T) { run(t, containers(t)) }
func TestCompose(t *testing.T)    { run(t, compose(t)) }

// run runs each scenario once, assigning the given backends round-robin.
func run(t *testing.T, several []backend) {
	for i, r := range table {
		t.Run(r.name, func(t *testing.T) {
			b := several[i%len(several)]
			if testing.Short() && !slices.Contains(r.short, b.name) {
				t.Skip("slow")
			}
			if why := r.skip[b.name]; why != "" {
				t.Skip("not on this backend: " + why)
			}
			if r.clocks {
				redisproc.RequireClock(t)
				b.nodes = nodes.Processes{Clocks: true}
			}
			if !r.serial && b.name != onCompose { // Compose scenarios share one cluster
				t.Parallel()
			}
			r.run(newScenario(t, r.name, b, r.durable, 0))
		})
	}
}

package cluster

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

// waitTimeout is how long a test waits for an operation before it fails.
const waitTimeout = 3 * time.Minute

// The TTLs are short so that scenarios that wait for expiry finish quickly.
const (
	ttl        = time.Second
	maxTTL     = 2 * time.Second
	quarantine = 5 * time.Second // quarantine after a loss of data; the minimum with Config.Fenced
)

func TestMain(m *testing.M) {
	client.Main()
	os.Exit(m.Run())
}

// A scenario holds the nodes, clients and results of one test run.
type scenario struct {
	*testing.T
	ctx      context.Context
	nodes    []*nodes.Node
	resource *nodes.Node
	durable  bool
	keys     []string
	clients  []*process
	record   *record
	backend  backend
	report   report
	began    time.Duration // when the first clients were started

	timingBroken bool
}

// newScenario starts five nodes and the resource server. The expected duration
// of the run, length, is added to the scenario's timeout.
func newScenario(t *testing.T, name string, b backend, durable bool, length time.Duration) *scenario {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), length+2*waitTimeout)
	t.Cleanup(cancel)
	s := &scenario{T: t, ctx: ctx, backend: b, durable: durable, record: newRecord(t)}
	for i := range 12 {
		s.keys = append(s.keys, fmt.Sprint("stock:", i))
	}
	s.nodes, s.resource = b.cluster(t, ctx, durable)
	skipQuarantine(t, ctx, s.nodes)
	version, err := s.nodes[0].Admin.Name(ctx)
	s.must(err)
	s.report = report{Scenario: name, Backend: b.name, Server: version}
	return s
}

// skipQuarantine lets clients use nodes that have just started.
func skipQuarantine(t *testing.T, ctx context.Context, all []*nodes.Node) {
	t.Helper()
	var voters []redlock.Node
	for _, n := range all {
		voters = append(voters, redlock.Redis(&redis.Options{Addr: n.Addr(), DialTimeout: waitTimeout}))
	}
	if err := redlock.InitUnused(ctx, voters, redlock.Config{}); err != nil {
		t.Fatal(err)
	}
}

// startAll concurrently starts one node for each element of durable. The nodes
// are closed when the test ends.
func startAll(t *testing.T, ctx context.Context, b nodes.Backend, durable []bool) []*nodes.Node {
	t.Helper()
	started := make([]*nodes.Node, len(durable))
	errs := make([]error, len(durable))
	var work sync.WaitGroup
	for i := range durable {
		work.Go(func() { started[i], errs[i] = nodes.Start(ctx, b, durable[i]) })
	}
	work.Wait()
	t.Cleanup(func() {
		var work sync.WaitGroup
		for _, n := range started {
			if n != nil {
				work.Go(func() {
					// The test's context may already have expired.
					ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
					defer cancel()
					if err := n.Close(ctx); err != nil {
						t.Error(err)
					}
				})
			}
		}
		work.Wait()
	})
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
	return started
}

// startServer starts an additional server that is not a lock node.
func (s *scenario) startServer() *nodes.Node {
	s.Helper()
	return startAll(s.T, s.ctx, s.backend.resource, []bool{false})[0]
}

// start starts the given number of processes with the given number of clients
// in each. If change is not nil, it adjusts the settings of every process.
func (s *scenario) start(processes, each int, change func(*client.Settings)) []*process {
	s.Helper()
	if s.began == 0 {
		s.began = client.Now()
	}
	var addrs []string
	for _, n := range s.nodes {
		addrs = append(addrs, n.Addr())
	}
	// Scale the pause with the number of clients to bound the total load on
	// small machines.
	rest := time.Duration(processes*each) * 25 * time.Millisecond
	var started []*process
	for range processes {
		settings := client.Settings{
			First: s.report.Clients, Clients: each, Resource: s.resource.Addr(), Work: client.Append, History: s.record.file.Name(),
			TTL: ttl, MaxTTL: maxTTL, Durable: s.durable, Keys: s.keys,
			Hold: 10 * time.Millisecond, Pause: max(rest, 200*time.Millisecond), Seed: uint64(s.report.Clients) + 1,
		}
		if change != nil {
			change(&settings)
		}
		s.report.Clients += settings.Clients
		started = append(started, startProcess(s.T, settings, addrs))
	}
	s.clients = append(s.clients, started...)
	return started
}

// noteFault adds an observed fault to the report.
func (s *scenario) noteFault(format string, args ...any) {
	s.report.Faults = append(s.report.Faults, fmt.Sprintf(format, args...))
}

// progress waits until the clients have acquired n more leases.
func (s *scenario) progress(n int) {
	s.Helper()
	s.progressSince(client.Now(), n)
}

func (s *scenario) progressSince(at time.Duration, n int) {
	s.Helper()
	poll.Until(s.T, fmt.Sprintf("clients have acquired %d leases since %v", n, (at-s.began).Round(time.Millisecond)), func() bool { return s.record.since(at) >= n })
}

// runFor lets the clients run for d. Use it only if there is no condition to wait
// for.
func (s *scenario) runFor(d time.Duration) {
	time.Sleep(d)
}

func (s *scenario) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// end stops the clients and fails the test if the history has any violation.
func (s *scenario) end() {
	s.Helper()
	s.checkVerdict(s.judge())
}

// judge stops the clients, checks for leaks and returns the verdict on the
// history. All nodes must be healthy.
func (s *scenario) judge() history.Verdict {
	s.Helper()
	took := client.Now() - s.began
	complete := true
	var sums []client.Summary
	for _, p := range s.clients {
		if p.killed {
			complete = false
			continue
		}
		sum := p.end()
		if strings.Contains(sum.Unclosed, "may be left") { // a node did not reply for a full TTL because the disk or host is overloaded
			s.Logf("process of client %d: %s", p.First, sum.Unclosed)
			complete, sum.Unclosed = false, ""
		}
		if sum.GoroutinesLeft > 0 || sum.SocketsLeft > 0 || sum.Unclosed != "" {
			s.Errorf("process of client %d leaked %d goroutines and %d sockets; close error: %s", p.First, sum.GoroutinesLeft, sum.SocketsLeft, sum.Unclosed)
		}
		sums = append(sums, sum)
	}
	run := s.recorded()
	run.Left = s.leftoverKeys(complete)
	run.TimingBroken = s.timingBroken
	for _, n := range s.nodes {
		poll.Until(s.T, "all connections are closed on "+n.Addr(), func() bool {
			count, err := n.Connections(s.ctx)
			return err == nil && count == 0
		})
	}
	s.report.setStats(run, s.began, took, sums)
	return run.Judge()
}

// checkVerdict saves the report and fails the test for each violation in v.
func (s *scenario) checkVerdict(v history.Verdict) {
	s.Helper()
	s.report.verdict(v)
	s.report.save(s.T)
	for _, fault := range s.report.Wrong {
		s.Error(fault)
	}
}

// recorded returns the clients' history together with the contents of the
// resource.
func (s *scenario) recorded() history.Run {
	s.Helper()
	s.record.read()
	run, err := history.Recorded(s.record.events)
	s.must(err)
	for _, key := range s.keys {
		log, err := client.Log(s.ctx, s.resource.Admin.Client, key)
		s.must(err)
		run.Log = append(run.Log, log...)
	}
	return run
}

// leftoverKeys returns the lock keys that remain on the nodes. If complete is false,
// some clients could not release their keys, so it allows time for those to
// expire.
func (s *scenario) leftoverKeys(complete bool) (left []history.Left) {
	s.Helper()
	deadline := client.Now()
	if !complete {
		deadline += maxTTL + time.Second
	}
	for {
		left = nil
		for _, n := range s.nodes {
			locks, err := n.Locks(s.ctx)
			s.must(err)
			for _, key := range locks {
				left = append(left, history.Left{Node: n.Addr(), Key: key})
			}
		}
		if len(left) == 0 || client.Now() > deadline {
			return left
		}
		time.Sleep(10 * time.Millisecond)
	}
}

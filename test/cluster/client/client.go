// Package client implements the lock clients of the cluster tests. Clients run
// in child processes so that tests can pause and kill them. Each process
// records its calls and their results in a history file, and reports leaked
// goroutines and sockets when it exits.
package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// Variable is the name of the environment variable that holds the JSON-encoded
// [Settings]. If it is set, [Main] runs the program as a client process.
const Variable = "QUORUMLOCK_CLUSTER_CLIENT"

// Settings configures a client process.
type Settings struct {
	First   int // ID of the first client; the others are numbered consecutively
	Clients int // number of clients, each with its own Locker

	Nodes    []string // addresses of the lock nodes
	Resource string   // address of the Redis server that clients write to under the lock
	Work     Work     // how clients write to the resource
	History  string   // path of an existing file to which events are appended

	TTL, MaxTTL time.Duration // passed to redlock.Config
	Durable     bool          // sets redlock.Config.DurableNodes
	Keys        []string      // lock keys; each cycle picks one at random
	Hold, Pause time.Duration // upper bounds of the random hold time and of the pause between cycles
	Seed        uint64        // seed for the clients' random choices

	Rate float64       // speed of the Lockers' clocks relative to the host's; zero means 1
	Step time.Duration // offset of the Lockers' wall clocks, toggled on and off every second
}

// A Summary holds the statistics that a client process prints when it exits.
type Summary struct {
	Goroutines, Sockets         int    // counts before the clients started
	GoroutinesLeft, SocketsLeft int    // increase in those counts at exit
	Unclosed                    string // errors from closing the Lockers and the resource client
	Steps                       int    // number of wall clock steps
	Down                        int    // number of node connections that were lost or could not be established
}

// shutdownTimeout limits the time for closing the Lockers and waiting for their
// goroutines and sockets to be released.
const shutdownTimeout = 10 * time.Second

// Main runs the configured clients until the process receives SIGTERM, then
// prints a [Summary] as JSON to standard output and exits. On error, it exits
// with status 1. If [Variable] is not set in the environment, Main returns
// immediately.
func Main() {
	text, is := os.LookupEnv(Variable)
	if !is {
		return
	}
	var s Settings
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		fatal(err)
	}
	summary, err := s.run()
	if err != nil {
		fatal(err)
	}
	json.NewEncoder(os.Stdout).Encode(summary)
	os.Exit(0)
}

func fatal(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

func (s Settings) run() (sum Summary, err error) {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	history, err := os.OpenFile(s.History, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return sum, err
	}
	sum.Goroutines, sum.Sockets = goroutines(), sockets()

	resource := redis.NewClient(&redis.Options{Addr: s.Resource, MaxRetries: -1, PoolSize: s.Clients, PipelinePoolSize: -1})
	var down, steps counter
	var work sync.WaitGroup
	var lockers []*redlock.Locker
	for i := range s.Clients {
		locker, err := s.locker(ctx, &work, &down, &steps)
		if err != nil {
			return sum, err
		}
		lockers = append(lockers, locker)
		w := newWorker(s, s.First+i, locker, resource, history)
		work.Go(func() { w.work(ctx) })
	}
	work.Wait()

	// ctx is already canceled, so shutdown needs its own context.
	inTime, cancelClose := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancelClose()
	var closing error
	for _, l := range lockers {
		closing = errors.Join(closing, l.Close(inTime))
	}
	closing = errors.Join(closing, resource.Close())
	if closing != nil {
		sum.Unclosed = closing.Error()
	}
	sum.Down, sum.Steps = down.count(), steps.count()
	for {
		sum.GoroutinesLeft, sum.SocketsLeft = goroutines()-sum.Goroutines, sockets()-sum.Sockets
		if sum.GoroutinesLeft <= 0 && sum.SocketsLeft <= 0 || inTime.Err() != nil {
			return sum, nil
		}
		time.Sleep(time.Millisecond)
	}
}

// locker returns a new Locker. If s specifies clock skew, it also adds a
// goroutine to work that adjusts the Locker's clock until ctx is canceled.
func (s Settings) locker(ctx context.Context, work *sync.WaitGroup, down, steps *counter) (*redlock.Locker, error) {
	cfg := redlock.Config{
		TTL: s.TTL, MaxTTL: s.MaxTTL, NodeTimeout: s.TTL / 4, Fenced: true, DurableNodes: s.Durable,
		Trace: &redlock.Trace{Node: func(e redlock.NodeEvent) {
			if !e.Up {
				down.add()
			}
		}},
	}
	if s.Rate != 0 || s.Step != 0 {
		if s.Rate == 0 {
			s.Rate = 1
		}
		skewed := clock.NewSkewed(s.Rate)
		setWall(skewed, 0)
		cfg.Clock = skewed
		work.Go(func() { stepClock(ctx, skewed, s.Step, steps) })
	}
	nodes := make([]redlock.Node, len(s.Nodes))
	for i, addr := range s.Nodes {
		nodes[i] = redlock.Redis(&redis.Options{Addr: addr})
	}
	return redlock.New(nodes, cfg)
}

// stepClock sets c's wall clock every second, alternating between the host's time
// plus step and the host's time. Like NTP, this keeps c's rate error from
// accumulating in the wall clock.
func stepClock(ctx context.Context, c *clock.Skewed, step time.Duration, steps *counter) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for off := step; ; off = step - off {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			setWall(c, off)
			if step != 0 {
				steps.add()
			}
		}
	}
}

// setWall sets c's wall clock to the host's time plus the given offset.
func setWall(c *clock.Skewed, more time.Duration) {
	c.Step(time.Since(c.Now().Wall()) + more)
}

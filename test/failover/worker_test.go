package failover

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/cluster/client"
)

const (
	// briefKey is released after a moment.
	briefKey = "brief"
	// renewedKey is renewed until it is lost, so it is held when a fault occurs.
	renewedKey = "renewed"
)

// An observation is a lease that has ended, or the start of a quarantine.
type observation struct {
	At         time.Duration // by client.Now
	Hold       *history.Hold
	Quarantine *redlock.QuarantineEvent
}

// runWorker contends for briefKey and renewedKey with one Locker until ctx is done.
// It may call observe concurrently.
func runWorker(ctx context.Context, cfg redlock.Config, nodes []redlock.Node, observe func(observation)) error {
	cfg.Trace = &redlock.Trace{Quarantined: func(e redlock.QuarantineEvent) {
		observe(observation{At: client.Now(), Quarantine: &e})
	}}
	l, err := redlock.New(nodes, cfg)
	if err != nil {
		return err
	}
	defer closeLocker(l)
	var loops sync.WaitGroup
	for _, key := range []string{briefKey, renewedKey} {
		loops.Go(func() {
			for pause(ctx, 20*time.Millisecond) {
				if h := holdOnce(ctx, l, key); h != nil {
					observe(observation{At: client.Now(), Hold: h})
				}
			}
		})
	}
	loops.Wait()
	return nil
}

// holdOnce acquires and releases key. It returns nil if it got no valid lease.
func holdOnce(ctx context.Context, l *redlock.Locker, key string) *history.Hold {
	h := &history.Hold{Key: key, Called: client.Now()}
	lease, err := l.Acquire(ctx, key)
	if err != nil {
		return nil
	}
	defer lease.Release(context.WithoutCancel(ctx))
	h.Acquired, h.Fence = client.Now(), lease.Fence()
	// The clock is read first, so that a pause cannot overstate the validity.
	valid := func() bool {
		now := client.Now()
		left := lease.Remaining()
		if left > 0 {
			h.Until = max(h.Until, now+left)
		}
		return left > 0
	}
	if !valid() {
		return nil
	}
	if key == briefKey {
		pause(ctx, 2*time.Millisecond)
	} else {
		lease.KeepAlive()
		for pause(ctx, 20*time.Millisecond) && valid() {
		}
	}
	h.Released = client.Now()
	return h
}

// workerVariable holds the JSON of a workerSettings in a worker process.
const workerVariable = "QUORUMLOCK_FAILOVER_WORKER"

type workerSettings struct {
	URL         string
	TTL, MaxTTL time.Duration
	KeyPrefix   string
	Fair        bool
}

// runWorkerProcess runs a worker until standard input is closed, and prints its
// observations as JSON. go-redis logs to standard error.
func runWorkerProcess(settings string) {
	var s workerSettings
	if err := json.Unmarshal([]byte(settings), &s); err != nil {
		log.Fatal(err)
	}
	nodes, err := redlock.ParseNodes(s.URL)
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	cfg := fencedConfig()
	cfg.TTL, cfg.MaxTTL, cfg.KeyPrefix, cfg.Fair = s.TTL, s.MaxTTL, s.KeyPrefix, s.Fair
	var mu sync.Mutex // guards standard output
	err = runWorker(ctx, cfg, nodes, func(o observation) {
		mu.Lock()
		defer mu.Unlock()
		json.NewEncoder(os.Stdout).Encode(o)
	})
	if err != nil {
		log.Fatal(err)
	}
}

package run

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// BenchmarkCycle measures an uncontended acquire and release on five nodes,
// with one goroutine and with 64 per CPU, by default, with fencing tokens, with
// Config.Fair and with Config.BestEffort.
// Embedded servers run in this process, so their allocations are included.
func BenchmarkCycle(b *testing.B) {
	for _, kind := range []string{cli.KindEmbedded, cli.KindSpawn} {
		b.Run(kind, func(b *testing.B) {
			if kind == cli.KindSpawn {
				redisproc.Require(b)
			}
			for _, name := range []string{"", " fenced", " best-effort", " fair"} {
				s := settings{ttl: 10 * time.Second, fenced: name == " fenced", bestEffort: name == " best-effort", fair: name == " fair"}
				b.Run("sequential"+name, func(b *testing.B) {
					l := lockerOn(b, kind, s)
					keys := load.NumberedKeys("own:0:", load.KeysPerWorker)
					for i := 0; b.Loop(); i++ {
						oneCycle(b, l, keys[i%load.KeysPerWorker])
					}
				})
				b.Run("parallel"+name, func(b *testing.B) {
					l := lockerOn(b, kind, s)
					var workers atomic.Int64
					b.SetParallelism(64)
					b.RunParallel(func(pb *testing.PB) {
						keys := load.NumberedKeys(fmt.Sprintf("own:%d:", workers.Add(1)), load.KeysPerWorker)
						for i := 0; pb.Next(); i++ {
							oneCycle(b, l, keys[i%load.KeysPerWorker])
						}
					})
				})
			}
		})
	}
}

// oneCycle acquires key and releases it.
func oneCycle(b *testing.B, l *redlock.Locker, key string) {
	lease, err := l.TryAcquire(b.Context(), key)
	if err == nil {
		err = lease.Release(b.Context())
	}
	if err != nil {
		b.Error(err)
	}
}

// lockerOn starts five nodes and returns a warmed-up Locker for them. It resets
// the benchmark timer to exclude the setup.
func lockerOn(b *testing.B, kind string, s settings) *redlock.Locker {
	b.Helper()
	c, err := cluster.Start(b.Context(), cli.NodeSet{Kind: kind, Count: 5}, false)
	if err != nil {
		b.Fatal(err)
	}
	cfg := s.lockerConfig(c, "bench:")
	cfg.NodeTimeout = cfg.TTL / 4 // avoid timeouts on a busy machine
	c.Mark(b.Context(), cfg, nil)
	l, err := redlock.Dial(c.URLs, cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		l.Close(context.Background())
		if err := c.Close(); err != nil {
			b.Error(err)
		}
	})
	oneCycle(b, l, "warm-up")
	b.ReportAllocs()
	b.ResetTimer()
	return l
}

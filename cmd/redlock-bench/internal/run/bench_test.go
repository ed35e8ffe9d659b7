package run

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// BenchmarkCycle is one acquire and its release on five nodes, by one goroutine
// and by 64 for each processor, each on keys of its own; without fences and with
// them. Embedded servers run in this process: their allocations are counted too.
func BenchmarkCycle(b *testing.B) {
	for _, kind := range []string{cli.KindEmbedded, cli.KindSpawn} {
		b.Run(kind, func(b *testing.B) {
			if kind == cli.KindSpawn {
				redisproc.Require(b)
			}
			for _, fenced := range []bool{false, true} {
				name := ""
				if fenced {
					name = " fenced"
				}
				b.Run("sequential"+name, func(b *testing.B) {
					l := lockerOn(b, kind, fenced)
					keys := load.NumberedKeys("own:0:", load.KeysPerWorker)
					for i := 0; b.Loop(); i++ {
						oneCycle(b, l, keys[i%load.KeysPerWorker])
					}
				})
				b.Run("parallel"+name, func(b *testing.B) {
					l := lockerOn(b, kind, fenced)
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

// lockerOn is a Locker on five nodes, connected and warm; what it took to get
// there is not counted.
func lockerOn(b *testing.B, kind string, fenced bool) *redlock.Locker {
	b.Helper()
	c, err := cluster.Start(b.Context(), cli.NodeSet{Kind: kind, Count: 5}, false)
	if err != nil {
		b.Fatal(err)
	}
	cfg := settings{ttl: 10 * time.Second, fenced: fenced}.config(c, "bench:")
	cfg.NodeTimeout = cfg.TTL / 4 // a busy machine makes no cycle fail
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

package redlock

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// BenchmarkProgress runs the scenarios of TestProgress on five real servers. Each takes
// 1 to 20 seconds, so use -benchtime 1x:
//
//	go test ./redlock -run '^$' -bench Progress -benchtime 1x -count 3
//
// These are medians on two cores of an AMD EPYC. The first two scenarios have a
// 2 ms round trip.
//
//   - With Fair, an overloaded Locker gets 0.96 times as many turns as each of four others.
//     It receives 20 calls a second with 1 s deadlines, and each turn takes 50 ms.
//   - A semaphore with 32 slots is used 1.04 times as much as 32 plain locks. It has 64
//     workers in 4 Lockers, and 100 ms of work.
//   - Six Lockers keep 0.81 of their rate in the 5 s after two servers are cut off. The work
//     and the round trip each take 20 ms.
func BenchmarkProgress(b *testing.B) {
	for _, s := range scenarios {
		b.Run(s.name, func(b *testing.B) {
			var sum float64
			for b.Loop() {
				sum += s.run(b, func() deployment { return newServerDeployment(b) })
			}
			b.ReportMetric(sum/float64(b.N), s.unit)
			b.ReportMetric(0, "ns/op")
		})
	}
}

// A serverDeployment is a deployment of real servers.
type serverDeployment struct {
	t       testing.TB
	servers []*realServer
	cut     [5]atomic.Bool
}

func newServerDeployment(t testing.TB) *serverDeployment {
	servers, nodes := startServers(t, 5)
	MarkUnused(t, nodes, Config{})
	return &serverDeployment{t: t, servers: servers}
}

func (d *serverDeployment) locker(cfg Config, rtt time.Duration) *Locker {
	var nodes []Node
	for i, s := range d.servers {
		o := s.options
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			far, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			near, pipe := net.Pipe()
			go forward(far, pipe, rtt/2, &d.cut[i])
			go forward(pipe, far, rtt/2, &d.cut[i])
			return near, nil
		}
		nodes = append(nodes, Redis(&o))
	}
	l, err := New(nodes, cfg)
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		defer cancel()
		l.Close(ctx) // cannot clean up on nodes that are cut off
	})
	<-l.ready
	return l
}

// forward copies from src to dst with a delay, until either is closed. It drops the data
// while cut is set. Unlike redisproc.Proxy, it supports subscriptions.
func forward(dst, src net.Conn, delay time.Duration, cut *atomic.Bool) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() {
		defer close(chunks)
		for buf := make([]byte, 64<<10); ; {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			chunks <- chunk{append([]byte(nil), buf[:n]...), time.Now().Add(delay)}
		}
	}()
	defer dst.Close()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		if !cut.Load() {
			dst.Write(c.data) // after an error, the other direction closes src
		}
	}
}

func (d *serverDeployment) cutOff(i int) { d.cut[i].Store(true) }

func (d *serverDeployment) wipe(i int) {
	if err := d.servers[i].Restart(d.t.Context(), redisproc.Wipe); err != nil {
		d.t.Fatal(err)
	}
}

package redisnode

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A tornSocket counts writes and fails the second one halfway through.
type tornSocket struct {
	net.Conn
	writes int
}

func (s *tornSocket) Write(b []byte) (int, error) {
	s.writes++
	if s.writes == 2 {
		return len(b) / 2, os.ErrDeadlineExceeded
	}
	return len(b), nil
}

// After a partial write, nothing more is sent, even while an earlier pipeline is
// pending. The earlier pipeline still gets its reply.
func TestSendStopsAfterPartialWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		socket := &tornSocket{Conn: here}
		c := newRedisConn(socket, time.Second)
		var sends sync.WaitGroup
		var batches [3][]*node.Op
		var errs [3]error
		for i, key := range []string{"whole", "torn", "after"} {
			batches[i] = batchtest.Of(batchtest.Acquire(key, "t", time.Minute))
			sends.Go(func() { errs[i] = c.Send(context.Background(), batches[i]) })
			synctest.Wait()
		}
		if socket.writes != 2 {
			t.Errorf("got %d writes, want 2 (none after the partial write)", socket.writes)
		}
		io.WriteString(there, "$-1\r\n")
		sends.Wait()
		if got := batchtest.FormatReplies(batches[0]); got != "granted" || errs[0] != nil {
			t.Errorf("batch 0: got %s, %v; want granted, nil", got, errs[0])
		}
		for i := 1; i < 3; i++ {
			if vote := batches[i][0].Reply.Vote; vote != quorum.Unknown || !errors.Is(errs[i], os.ErrDeadlineExceeded) {
				t.Errorf("batch %d: got %v, %v; want unknown and a timeout", i, vote, errs[i])
			}
		}
	})
}

// A node may stop reading until its replies are consumed, so replies must be
// read while the next batch is being written.
func TestSendReadsRepliesDuringWrite(t *testing.T) {
	here, there := net.Pipe() // unbuffered
	defer there.Close()
	c := newRedisConn(here, time.Minute)
	read := func(n int) {
		if _, err := io.ReadFull(there, make([]byte, n)); err != nil {
			t.Error(err)
		}
	}
	var sends sync.WaitGroup
	send := func() (size int) {
		op := batchtest.Acquire("k", "t", time.Minute)
		sends.Go(func() {
			if err := c.Send(context.Background(), []*node.Op{&op}); err != nil || op.Reply.Vote != quorum.Granted {
				t.Errorf("%+v, %v", op.Reply, err)
			}
		})
		return len(appendSet(nil, &op, false))
	}
	read(send())
	read(send()) // this Send waits for the first to read its reply
	size := send()
	read(1)
	for range 2 {
		if _, err := io.WriteString(there, "$-1\r\n"); err != nil {
			t.Error(err)
		}
	}
	read(size - 1)
	io.WriteString(there, "$-1\r\n")
	sends.Wait()
}

// After a protocol error, later data must not be treated as replies.
func TestSendStopsReadingAfterProtocolError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		go io.Copy(io.Discard, there)
		c := newRedisConn(here, time.Second)
		first, second := batchtest.Of(batchtest.Acquire("a", "t", time.Hour)), batchtest.Of(batchtest.Acquire("b", "t", time.Hour))
		var wg sync.WaitGroup
		for _, batch := range [][]*node.Op{first, second} {
			wg.Go(func() {
				if err := c.Send(t.Context(), batch); !errors.Is(err, errNotRESP) {
					t.Errorf("got %v, want %v", err, errNotRESP)
				}
			})
			synctest.Wait()
		}
		io.WriteString(there, "nonsense\r\n$-1\r\n$-1\r\n")
		wg.Wait()
		if got := first[0].Reply.Vote.String() + " " + second[0].Reply.Vote.String(); got != "unknown unknown" {
			t.Errorf("got %s", got)
		}
	})
}

// Concurrent batches on one connection each receive their own replies, even if
// one of them must be resent.
func TestConcurrentBatchesGetOwnReplies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newRespServer(t, respfake.Options{})
		c := batchtest.Connect(t, New(batchtest.FakeOptions(s, 0)), batchtest.Limit)
		batchtest.Send(t, c, batchtest.Acquire("mine", "t", time.Hour), batchtest.Acquire("his", "h", time.Hour), batchtest.Release("w", "t"))
		batchtest.FlushScripts(t, s)
		s.Lag(10 * time.Millisecond)
		var wg sync.WaitGroup
		for _, f := range []struct {
			ops  []node.Op
			want string
			took time.Duration
		}{
			{[]node.Op{batchtest.Release("mine", "t")}, "granted", 20 * time.Millisecond}, // resent with the script's source
			{[]node.Op{batchtest.Acquire("his", "t", time.Hour)}, "denied(h)", 10 * time.Millisecond},
			{[]node.Op{batchtest.Acquire("a", "t", time.Hour), batchtest.Acquire("b", "t", time.Hour)}, "granted granted", 10 * time.Millisecond},
			{nil, "", 10 * time.Millisecond},
			{[]node.Op{batchtest.Inspect("c"), batchtest.Release("d", "t")}, "denied denied", 20 * time.Millisecond},
		} {
			wg.Go(func() {
				began := time.Now()
				if got := batchtest.FormatReplies(batchtest.Send(t, c, f.ops...)); got != f.want {
					t.Errorf("got %q, want %q", got, f.want)
				}
				if took := time.Since(began); took != f.took {
					t.Errorf("%q took %v, want %v", f.want, took, f.took)
				}
			})
			time.Sleep(time.Millisecond)
		}
		wg.Wait()
	})
}

func TestConnPipelinesOnlyBetweenWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		c := newRedisConn(here, time.Minute)
		go c.Send(t.Context(), batchtest.Of(batchtest.Acquire("k", "t", time.Hour)))
		synctest.Wait()
		during := c.Pipelines()
		go io.Copy(io.Discard, there)
		synctest.Wait()
		if after := c.Pipelines(); during || !after {
			t.Errorf("got %t during the write and %t while awaiting the reply, want false and true", during, after)
		}
	})
}

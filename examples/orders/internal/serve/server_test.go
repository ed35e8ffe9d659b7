package serve

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// A pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func TestShutdownInterruptsWaitersThenDrains(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var answered, drained atomic.Bool
		waiter := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			answered.Store(true)
		})
		once, err := httpguard.SubmitOnce(httpguard.Quorum(redlocktest.New(t)), httpguard.SubmitConfig{
			Principal: func(*http.Request) string { return "u1001" },
		})
		if err != nil {
			t.Fatal(err)
		}
		drain := func(ctx context.Context) error {
			drained.Store(answered.Load())
			return ctx.Err()
		}
		ctx, stop := context.WithCancel(t.Context())
		listener := make(pipeListener)
		ended := make(chan error)
		go func() { ended <- serve(ctx, listener, once(waiter), drain) }()
		near, far := net.Pipe()
		defer near.Close()
		listener <- far
		io.WriteString(near, "POST / HTTP/1.1\r\nHost: shop\r\n\r\n")
		go io.Copy(io.Discard, near)
		synctest.Wait()

		stop()
		time.Sleep(4 * time.Second)
		if answered.Load() {
			t.Error("the request was canceled before it had time to finish")
		}
		if err := <-ended; err != nil || !drained.Load() {
			t.Errorf("serve = %v, drained after the request = %t, want nil and true", err, drained.Load())
		}
	})
}

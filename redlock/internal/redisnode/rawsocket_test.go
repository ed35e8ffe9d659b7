//go:build linux

package redisnode

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestRawSocketIsUsedOnlyForPlainConnections(t *testing.T) {
	server := redisproc.StartForTest(t, redisproc.Options{})
	wrap := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return struct{ *net.TCPConn }{conn.(*net.TCPConn)}, nil
	}
	for name, test := range map[string]struct {
		opts redis.Options
		raw  bool
	}{
		"default":   {raw: true},
		"dialer":    {opts: redis.Options{Dialer: new(net.Dialer).DialContext}, raw: true},
		"wrapper":   {opts: redis.Options{Dialer: wrap}},
		"OnConnect": {opts: redis.Options{OnConnect: func(context.Context, *redis.Conn) error { return nil }}},
	} {
		t.Run(name, func(t *testing.T) {
			test.opts.Addr, test.opts.DialTimeout = server.Addr(), time.Minute
			c, err := newNode(&test.opts).connect(t.Context(), time.Minute)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if got := c.raw != nil; got != test.raw {
				t.Errorf("uses a rawSocket: %t, want %t", got, test.raw)
			}
			if err := c.Send(t.Context(), nil); err != nil {
				t.Error(err)
			}
		})
	}
}

// The deadline can pass between the arrival of a reply and the read, for example
// while the process is throttled.
func TestRawSocketReadsTimelyReplyAfterDeadline(t *testing.T) {
	client, server := dialPair(t, "tcp")
	s := newRawSocket(client, func() { io.WriteString(server, "ok") })
	if unsent, err := s.writeAndWait([]byte("request")); len(unsent) > 0 || err != nil {
		t.Fatalf("%d bytes unsent, %v", len(unsent), err)
	}
	client.SetReadDeadline(time.Unix(1, 0))
	b := make([]byte, 1)
	if n, err := s.Read(b); string(b[:n]) != "o" || err != nil {
		t.Errorf("first read: got %q, %v; want the start of the reply", b[:n], err)
	}
	if _, err := s.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("second read: got %v, want a timeout", err)
	}
}

// This test can fail only with the race detector.
func TestRawSocketOrdersWriteBeforeRead(t *testing.T) {
	client, server := dialPair(t, "tcp")
	sender, receiver := newRawSocket(client, func() {}), newRawSocket(server, nil)
	shared := 0
	done := make(chan struct{})
	go func() {
		defer close(done)
		shared++
		sender.writeAndWait([]byte("x"))
	}()
	if _, err := receiver.Read(make([]byte, 1)); err != nil || shared != 1 {
		t.Errorf("got %d, %v; want 1, nil", shared, err)
	}
	client.Close()
	<-done
}

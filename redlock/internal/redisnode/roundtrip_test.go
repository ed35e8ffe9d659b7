package redisnode

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A socketPair is a connection over a real socket, and the server's end of it.
type socketPair struct {
	*redisConn
	server net.Conn
}

// onSockets runs test with a TCP and a Unix socket, which use a rawSocket where
// there is one.
func onSockets(t *testing.T, test func(*testing.T, socketPair)) {
	for _, network := range []string{"tcp", "unix"} {
		t.Run(network, func(t *testing.T) {
			client, server := dialPair(t, network)
			c := newRedisConn(client, time.Minute)
			c.useRawSocket()
			test(t, socketPair{c, server})
		})
	}
}

func dialPair(t *testing.T, network string) (client, server net.Conn) {
	addr := "127.0.0.1:0"
	if network == "unix" {
		dir, err := os.MkdirTemp("", "s") // t.TempDir can exceed the limit for socket paths
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
		addr = filepath.Join(dir, "s")
	}
	listener, err := net.Listen(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if client, err = net.Dial(network, listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if server, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	server.SetDeadline(time.Now().Add(30 * time.Second))
	return client, server
}

// start sends pipeline in the background. The result is nil if the reply is the
// string want.
func (p socketPair) start(pipeline, want string) <-chan error {
	result := make(chan error, 1)
	go func() {
		result <- p.roundTrip(func(b []byte) []byte { return append(b, pipeline...) }, func() error {
			v, err := p.socket.values.readReply()
			if err == nil && string(v.text) != want {
				return errors.New("got the reply " + string(v.text))
			}
			return err
		})
	}()
	return result
}

// expect reads pipeline on the server's end.
func (p socketPair) expect(t *testing.T, pipeline string) {
	t.Helper()
	got := make([]byte, len(pipeline))
	if _, err := io.ReadFull(p.server, got); err != nil || !bytes.Equal(got, []byte(pipeline)) {
		t.Fatalf("server read %.20q, %v; want %.20q", got, err, pipeline)
	}
}

// hugePipeline returns a pipeline that exceeds the buffers of a socket.
func hugePipeline() string { return strings.Repeat("0123456", 4<<20) }

func TestRoundTripWritesWhileEarlierPipelineWaits(t *testing.T) {
	onSockets(t, func(t *testing.T, p socketPair) {
		for range 200 {
			first := p.start("first", "1")
			p.expect(t, "first")
			second := p.start("second", "2")
			p.expect(t, "second")
			io.WriteString(p.server, "+1\r\n+2\r\n")
			if err := errors.Join(<-first, <-second); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestRoundTripFinishesPartialWriteBeforeNextPipeline(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	onSockets(t, func(t *testing.T, p socketPair) {
		huge := hugePipeline()
		first := p.start(huge, "1")
		p.expect(t, huge[:1])
		second := p.start("second", "2")
		p.expect(t, huge[1:]+"second")
		io.WriteString(p.server, "+1\r\n+2\r\n")
		if err := errors.Join(<-first, <-second); err != nil {
			t.Error(err)
		}
	})
}

func TestRoundTripSkipsPushThatArrivedEarlier(t *testing.T) {
	const push = ">1\r\n+news\r\n"
	onSockets(t, func(t *testing.T, p socketPair) {
		for range 3 { // the later rounds also find a push in the reader's buffer
			io.WriteString(p.server, push)
			result := p.start("request", "ok")
			p.expect(t, "request")
			io.WriteString(p.server, "+ok\r\n"+push)
			if err := <-result; err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestRoundTripEndsWithoutReply(t *testing.T) {
	for state, pipeline := range map[string]string{"waiting": "request", "writing": hugePipeline()} {
		t.Run("timeout while "+state, func(t *testing.T) {
			onSockets(t, func(t *testing.T, p socketPair) {
				p.limit = 50 * time.Millisecond
				if err := <-p.start(pipeline, ""); !errors.Is(err, os.ErrDeadlineExceeded) || strings.Contains(err.Error(), "raw") {
					t.Errorf("got %v, want an ordinary timeout", err)
				}
			})
		})
		t.Run("Close while "+state, func(t *testing.T) {
			onSockets(t, func(t *testing.T, p socketPair) {
				result := p.start(pipeline, "")
				p.expect(t, pipeline[:1])
				p.socket.Close()
				if err := <-result; !errors.Is(err, net.ErrClosed) {
					t.Errorf("got %v, want %v", err, net.ErrClosed)
				}
			})
		})
		t.Run("reset while "+state, func(t *testing.T) {
			onSockets(t, func(t *testing.T, p socketPair) {
				result := p.start(pipeline, "")
				p.expect(t, pipeline[:1])
				p.server.Close() // with unread data
				if err := <-result; err == nil || closedLocally(err) {
					t.Errorf("got %v, want an error from the server's end", err)
				}
			})
		})
	}
}

func TestRoundTripReportsEndOfStream(t *testing.T) {
	onSockets(t, func(t *testing.T, p socketPair) {
		result := p.start("request", "")
		p.expect(t, "request")
		p.server.Close()
		if err := <-result; err != io.EOF {
			t.Errorf("got %v, want %v", err, io.EOF)
		}
	})
}

// The poller may have reported the disconnect before the pipeline was written.
func TestRoundTripNoticesEarlierDisconnect(t *testing.T) {
	onSockets(t, func(t *testing.T, p socketPair) {
		p.server.Close()
		if _, err := p.socket.Conn.Read(make([]byte, 1)); err != io.EOF {
			t.Fatalf("got %v, want %v", err, io.EOF)
		}
		if err := <-p.start("request", ""); err == nil || closedLocally(err) {
			t.Errorf("got %v, want an error from the server's end", err)
		}
	})
}

// A proxy that has lost its server may close only one direction. The pipeline then
// causes no reset.
func TestRoundTripNoticesEarlierHalfClose(t *testing.T) {
	onSockets(t, func(t *testing.T, p socketPair) {
		p.limit = 10 * time.Second
		p.server.(interface{ CloseWrite() error }).CloseWrite()
		if _, err := p.socket.Conn.Read(make([]byte, 1)); err != io.EOF {
			t.Fatalf("got %v, want %v", err, io.EOF)
		}
		time.Sleep(10 * time.Millisecond) // let the poller consume the event
		start := time.Now()
		if err := <-p.start("request", ""); err != io.EOF || time.Since(start) >= p.limit {
			t.Errorf("got %v after %v, want %v before the deadline", err, time.Since(start), io.EOF)
		}
	})
}

func TestRoundTripWaitsForSlowReply(t *testing.T) {
	onSockets(t, func(t *testing.T, p socketPair) {
		result := p.start("request", "ok")
		p.expect(t, "request")
		for _, part := range []string{"+o", "k\r\n"} {
			time.Sleep(50 * time.Millisecond) // longer than a rawSocket's first wait
			io.WriteString(p.server, part)
		}
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestNewClientLimitsEachReply(t *testing.T) {
	for reply, want := range map[string]string{
		"*3000000\r\n":    "elements",
		"$2000000000\r\n": "bytes",
		// Two of these exceed the limit. go-redis stops at the error, so it allocates nothing.
		"*1\r\n*1500000\r\n-ERR enough\r\n": "enough",
	} {
		var server sync.WaitGroup
		dial := func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			server.Go(func() { answerSlots(far, reply) })
			return near, nil
		}
		c := NewClient(&redis.Options{Dialer: dial, DisableIdentity: true, ReadTimeout: -1})
		for range 2 {
			//lint:ignore SA1019 Lookups use this command.
			if err := c.ClusterSlots(t.Context()).Err(); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%q: got %v, want an error with %q", reply, err, want)
			}
		}
		c.Close()
		server.Wait()
	}
}

// answerSlots answers CLUSTER SLOTS with reply, and rejects other commands, until conn is closed.
func answerSlots(conn net.Conn, reply string) {
	command := make([]byte, 1024)
	for n, err := conn.Read(command); err == nil; n, err = conn.Read(command) {
		if strings.Contains(string(command[:n]), "slots") {
			io.WriteString(conn, reply)
		} else {
			io.WriteString(conn, "-ERR unknown command\r\n")
		}
	}
}

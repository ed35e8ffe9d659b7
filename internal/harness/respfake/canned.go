package respfake

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

// ServeReplies listens on a real socket, with TLS unless config is nil, and returns its address. It
// sends the reply whose key starts the command, even if that is invalid, and rejects other commands.
func ServeReplies(t *testing.T, config *tls.Config, replies map[string]string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if config != nil {
		l = tls.NewListener(l, config)
	}
	var running sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { conn.Close() })
			running.Go(func() { answerCommands(conn, replies) })
		}
	})
	return l.Addr().String()
}

// answerCommands serves one connection for ServeReplies. No argument may contain a line break.
func answerCommands(conn net.Conn, replies map[string]string) {
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		var words int
		fmt.Sscanf(lines.Text(), "*%d", &words)
		command := ""
		for range words {
			lines.Scan() // the length
			lines.Scan()
			command += lines.Text() + " "
		}
		reply := "-ERR unknown command\r\n"
		for prefix, r := range replies {
			if strings.HasPrefix(command, prefix) {
				reply = r
			}
		}
		if strings.HasPrefix(command, "pttl") && replies["pttl"] == "" {
			reply = ":-2\r\n"
		}
		io.WriteString(conn, reply)
	}
}

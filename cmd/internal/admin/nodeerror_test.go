package admin

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

// startFailingNode starts a server that answers every command with the error text, and returns its URL.
func startFailingNode(t *testing.T, text string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() { listener.Close(); serving.Wait() })
	reply := fmt.Sprintf("!%d\r\n%s\r\n", len(text), text)
	serve := func(conn net.Conn) {
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if line := lines.Text(); len(line) > 1 && line[0] == '*' {
				io.WriteString(conn, reply)
			}
		}
	}
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { serve(conn) })
			serving.Go(func() { <-t.Context().Done(); conn.Close() })
		}
	})
	return patientNodes("redis://" + listener.Addr().String())
}

func TestOddErrorOfNodeGivesShortMessage(t *testing.T) {
	for name, rest := range map[string]string{
		"indented":   "\n" + strings.Repeat(" ", cli.LineWidth+1) + "second line",
		"many words": strings.Repeat(" word", 10000),
		"many lines": strings.Repeat("\nline", 10000),
		"one word":   strings.Repeat("x", 50000),
	} {
		node := startFailingNode(t, "ERR odd"+rest)
		for _, line := range []string{"doctor -node-timeout 5s -ttl 20s", "init", "init -unused", "locks -json -", "free -yes k"} {
			stdout, stderr, status := prog.Run(append(strings.Fields(line), "-nodes", node)...)
			text := stdout + stderr
			if status == cli.ExitOK || len(text) > 3000 || !strings.Contains(text, "odd") {
				t.Errorf("%s, %s: status %d and %d bytes: %.3000s", name, line, status, len(text), text)
			}
		}
	}
}

package redisproc

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
)

// ping returns nil if the server replies to PING with PONG or NOAUTH.
func ping(ctx context.Context, addr string) error {
	answer, err := ask(ctx, addr, "PING")
	if err != nil || answer == "+PONG" || strings.HasPrefix(answer, "-NOAUTH") {
		return err
	}
	return fmt.Errorf("unexpected reply to PING: %q", answer)
}

// save makes the server write a snapshot to its directory.
func save(ctx context.Context, addr string) error {
	answer, err := ask(ctx, addr, "SAVE")
	if err != nil || answer == "+OK" {
		return err
	}
	return fmt.Errorf("unexpected reply to SAVE: %q", answer)
}

// ask sends command on a new connection and returns its single-line reply.
func ask(ctx context.Context, addr, command string) (string, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	// Close the connection on cancellation to unblock the read.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if _, err := fmt.Fprintf(conn, "%s\r\n", command); err != nil {
		return "", orContext(ctx, err)
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return "", orContext(ctx, err)
	}
	return strings.TrimRight(line, "\r\n"), nil
}

// orContext returns ctx.Err if ctx is done, and err otherwise.
func orContext(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

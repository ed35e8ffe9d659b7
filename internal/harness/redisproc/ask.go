package redisproc

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// A reply is a RESP2 value other than an error.
type reply struct {
	text  string  // a string or an integer
	items []reply // the elements of an array; nil for other values
}

// String returns the text of r, or its elements in brackets.
func (r reply) String() string {
	if r.items != nil {
		return fmt.Sprint(r.items)
	}
	return r.text
}

// field returns the named value of an array of alternating names and values.
func (r reply) field(name string) string {
	for i := 0; i+1 < len(r.items); i += 2 {
		if r.items[i].text == name {
			return r.items[i+1].text
		}
	}
	return ""
}

// info returns the named value of a reply in the format of INFO.
func (r reply) info(name string) string {
	_, rest, _ := strings.Cut("\n"+r.text, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

// A replyError is an error reply from a server.
type replyError string

func (e replyError) Error() string { return string(e) }

// ping returns nil if the server replies to PING with PONG or NOAUTH.
func (s *Server) ping(ctx context.Context) error {
	r, err := s.do(ctx, "PING")
	if e, ok := errors.AsType[replyError](err); ok && strings.HasPrefix(string(e), "NOAUTH") {
		return nil
	}
	if err == nil && r.text != "PONG" {
		return fmt.Errorf("unexpected reply to PING: %q", r.text)
	}
	return err
}

// do sends a command on a new connection and returns its reply.
func (s *Server) do(ctx context.Context, args ...string) (reply, error) {
	r, err := s.exchange(ctx, args)
	if err != nil {
		return reply{}, fmt.Errorf("%s on %s: %w", args[0], s.Addr(), orContext(ctx, err))
	}
	return r, nil
}

func (s *Server) exchange(ctx context.Context, args []string) (reply, error) {
	var d net.Dialer
	tcp, err := d.DialContext(ctx, "tcp", s.Addr())
	if err != nil {
		return reply{}, err
	}
	defer tcp.Close()
	// Close the connection on cancellation to unblock the read.
	stop := context.AfterFunc(ctx, func() { tcp.Close() })
	defer stop()
	conn := tcp
	if s.certs != nil {
		config := s.certs.clientConfig()
		config.ServerName = "127.0.0.1"
		conn = tls.Client(tcp, config)
		defer conn.Close()
	}
	in := bufio.NewReader(conn)
	send := func(args ...string) (reply, error) {
		request := fmt.Appendf(nil, "*%d\r\n", len(args))
		for _, arg := range args {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
		}
		if _, err := conn.Write(request); err != nil {
			return reply{}, err
		}
		return readReply(in)
	}
	if s.password != "" {
		if _, err := send("AUTH", s.password); err != nil {
			return reply{}, err
		}
	}
	return send(args...)
}

// readReply reads one RESP2 value. It returns a null as the zero reply.
func readReply(in *bufio.Reader) (r reply, err error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	kind, text := line[0], strings.TrimRight(line[1:], "\r\n")
	switch n, err := strconv.Atoi(text); {
	case kind == '+' || kind == ':':
		return reply{text: text}, nil
	case kind == '-':
		return reply{}, replyError(text)
	case err != nil || kind != '$' && kind != '*':
		return reply{}, fmt.Errorf("unexpected reply %q", line)
	case n < 0:
		return reply{}, nil
	case kind == '$':
		b := make([]byte, n+len("\r\n"))
		_, err := io.ReadFull(in, b)
		return reply{text: string(b[:n])}, err
	default:
		r.items = []reply{}
		for range n {
			item, err := readReply(in)
			if err != nil {
				return reply{}, err
			}
			r.items = append(r.items, item)
		}
		return r, nil
	}
}

// orContext returns ctx.Err if ctx is done, and err otherwise.
func orContext(ctx context.Context, err error) error {
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		<-ctx.Done() // a socket can time out just before its context does
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

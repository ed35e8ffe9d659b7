package redisaddr

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/redis/go-redis/v9"
)

// ExplainTLS adds a hint to err if it suggests that the client and the server
// disagree about TLS. The error should come from the first exchange on a
// connection made with opts. ExplainTLS returns nil if err is nil.
func ExplainTLS(err error, opts *redis.Options) error {
	if opts.Network == "unix" {
		return err
	}
	if opts.TLSConfig == nil {
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
			return fmt.Errorf("%w (if this port requires TLS, use rediss://)", err)
		}
		return err
	}
	// A plaintext server usually waits for more input, so the handshake times
	// out. Unlike a dial or read timeout, that error is not a net.OpError.
	netErr, ok := errors.AsType[net.Error](err)
	if ok && netErr.Timeout() && !errors.As(err, new(*net.OpError)) || errors.As(err, new(tls.RecordHeaderError)) {
		return fmt.Errorf("%w (if this port does not use TLS, use redis://)", err)
	}
	return err
}

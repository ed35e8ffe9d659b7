package cli

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/harness/testcert"
)

func TestNewClientLimitsEachReply(t *testing.T) {
	cert, err := testcert.SelfSigned("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ command, reply, want string }{
		{"hello", "%1\r\n+a\r\n*3000000\r\n", "elements"},
		{"hello", "%1\r\n+a\r\n$2000000000\r\n", "bytes"},
		// Two of these exceed the limit. go-redis stops at the error, so it allocates nothing.
		{"cluster slots", "*1\r\n*1500000\r\n-ERR enough\r\n", "enough"},
	} {
		replies := map[string]string{test.command: test.reply}
		for _, opts := range []*redis.Options{
			{Addr: respfake.ServeReplies(t, nil, replies)},
			{Addr: respfake.ServeReplies(t, &tls.Config{Certificates: []tls.Certificate{cert.TLS()}}, replies), TLSConfig: &tls.Config{RootCAs: cert.Pool()}},
		} {
			opts.DialTimeout, opts.ReadTimeout = time.Minute, time.Minute
			c := NewClient(opts)
			defer c.Close()
			for range 2 {
				//lint:ignore SA1019 Lookups use this command.
				if err := c.ClusterSlots(t.Context()).Err(); !strings.Contains(fmt.Sprint(err), test.want) {
					t.Errorf("%q: got %v, want an error with %q", test.reply, err, test.want)
				}
			}
		}
	}
}

package redisproc

import (
	"context"
	"crypto/tls"
	"errors"
	"testing"
	"time"
)

// groupContext marks t as a slow, parallel test that needs a real server. The
// timeout leaves room for the 30 seconds for which a stalled sentinel is passive.
func groupContext(t *testing.T) context.Context {
	if testing.Short() {
		t.Skip("slow")
	}
	Require(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func mustDo(ctx context.Context, t *testing.T, s *Server, args ...string) reply {
	t.Helper()
	r, err := s.do(ctx, args...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkSecured checks that s accepts TLS for localhost and requires a password.
func checkSecured(ctx context.Context, t *testing.T, s *Server, config *tls.Config) {
	t.Helper()
	config.ServerName = "localhost"
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", s.Addr())
	must(t, err)
	conn.Close()
	anonymous := &Server{port: s.port, memberOptions: memberOptions{certs: s.certs}}
	if _, err := anonymous.do(ctx, "INFO"); !errors.As(err, new(replyError)) {
		t.Errorf("INFO without a password: %v, want an error reply", err)
	}
}

func TestCanceledGroupStartLeavesNothing(t *testing.T) {
	Require(t)
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	// A cluster needs at least two seconds.
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := StartCluster(ctx, ClusterOptions{TLS: true}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("StartCluster: %v", err)
	}
	if _, err := StartSentinelGroup(ctx, SentinelOptions{TLS: true}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("StartSentinelGroup: %v", err)
	}
	leftNothingIn(t, dir)
}

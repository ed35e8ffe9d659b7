package redisnode

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const (
	hangTimeout = batchtest.HangTimeout
	maxTTLLimit = 365 * 24 * time.Hour // the longest TTL that a Locker accepts
	secret      = "s3cret/p?ss#w@rd:%41"
)

// always is a Binding.NeedsMarker for a Locker with the default settings.
func always(node.Peer) bool { return true }

// newRespServer returns an in-memory Redis server with Go versions of the lock
// scripts. It is closed when the test ends.
func newRespServer(t testing.TB, o respfake.Options) *respfake.Server {
	return batchtest.FakeServer(t, o, func(kind node.OpKind) string { return Scripts[kind].Source })
}

// A realServer is a Redis process together with an unrestricted admin client.
type realServer struct {
	*redisproc.Server
	options redis.Options // used by node
	admin   *redis.Client
}

// startServer starts a server that runs until the test ends.
func startServer(t testing.TB, o redisproc.Options) *realServer {
	t.Helper()
	s := redisproc.StartForTest(t, o).Server
	return &realServer{s, redis.Options{Addr: s.Addr(), DialTimeout: hangTimeout}, batchtest.Admin(t, s.Addr())}
}

// node returns a node that connects with s.options.
func (s *realServer) node() node.Node { return New(&s.options) }

// do runs a command on the admin client and fails the test on error.
func (s *realServer) do(t testing.TB, args ...any) any {
	t.Helper()
	return batchtest.Do(t, s.admin, args...)
}

// keys returns all keys in the database that s.options selects.
func (s *realServer) keys(t testing.TB) []string {
	t.Helper()
	return batchtest.Keys(t, s.admin, s.options.DB)
}

// useACLUser makes s.options log in as a user that may run only commands.
func (s *realServer) useACLUser(t testing.TB, commands ...string) {
	t.Helper()
	batchtest.UseACLUser(t, s.admin, &s.options, commands...)
}

package redisnode

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
)

// After a password change, a real server accepts the new password on the
// existing connection.
func TestRealServerAcceptsRotatedCredentials(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	s.do(t, "acl", "setuser", "locker", "on", ">first", "~*", "+@all")
	tokens := &batchtest.Issuer{Current: auth.NewBasicCredentials("locker", "first")}
	s.options.StreamingCredentialsProvider = tokens
	c := batchtest.Connect(t, s.node(), hangTimeout)
	s.do(t, "acl", "setuser", "locker", "resetpass", ">second")
	tokens.Issue("locker", "second")
	if got := batchtest.FormatReplies(batchtest.Send(t, c, batchtest.Acquire("k", "t", time.Minute))); got != "granted" {
		t.Error(got)
	}
	s.do(t, "acl", "setuser", "locker", "resetpass", ">third")
	tokens.Issue("locker", "wrong")
	if err := c.Send(context.Background(), nil); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("got %v", err)
	}
}

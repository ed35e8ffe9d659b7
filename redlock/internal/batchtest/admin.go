package batchtest

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// HangTimeout is the timeout for operations on real servers. It is only meant to
// detect hangs, not to test latency.
const HangTimeout = 2 * time.Minute

// Admin returns a client with one connection to the real server at addr. It is
// closed when the test ends.
func Admin(t testing.TB, addr string) *redis.Client {
	return newClient(t, &redis.Options{Addr: addr, ReadTimeout: HangTimeout})
}

// newClient returns a go-redis client with one connection. It is closed when the test ends.
func newClient(t testing.TB, o *redis.Options) *redis.Client {
	o.PoolSize, o.PipelinePoolSize, o.DisableIdentity = 1, -1, true
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	rdb := redis.NewClient(o)
	t.Cleanup(func() { rdb.Close() })
	return rdb
}

// Do runs a command on admin and fails the test on error.
func Do(t testing.TB, admin *redis.Client, args ...any) any {
	t.Helper()
	got, err := admin.Do(context.Background(), args...).Result()
	if err != nil && err != redis.Nil {
		t.Fatalf("%v: %v", args, err)
	}
	return got
}

// Keys selects database db on admin and returns all keys in it.
func Keys(t testing.TB, admin *redis.Client, db int) []string {
	t.Helper()
	_, err := admin.Pipelined(context.Background(), func(p redis.Pipeliner) error {
		p.Do(context.Background(), "select", db)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	keys, err := admin.Keys(context.Background(), "*").Result()
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// ACL rules for the user that a Locker connects as.
var (
	// ACLRequired is always required.
	ACLRequired = []string{"+set", "+get", "+mget", "+pttl", "+pexpire", "+del", "+eval", "+evalsha"}
	// ACLFenced is also required with Config.Fenced.
	ACLFenced = []string{"+time", "+exists"}
	// ACLOptional is optional. INFO lets the node vote without
	// Config.AllowUnidentified. The CLIENT commands reduce cleanup traffic after
	// a dropped connection.
	ACLOptional = []string{"+info", "+client|id", "+client|kill"}
	// ACLPing is required if INFO is denied.
	ACLPing = "+ping"
)

// UseACLUser creates an ACL user that may run only the given commands, and makes
// o log in as that user. It also sets a password for the default user, so only
// the existing connection of admin keeps full access.
func UseACLUser(t testing.TB, admin *redis.Client, o *redis.Options, commands ...string) {
	t.Helper()
	o.Username, o.Password = "locker", "pw"
	args := []any{"acl", "setuser", "locker", "reset", "on", ">pw", "~*"}
	for _, c := range commands {
		args = append(args, c)
	}
	Do(t, admin, args...)
	Do(t, admin, "config", "set", "requirepass", "nobody-knows")
}

package batchtest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// FakeServer returns an in-memory Redis server with Go versions of the lock
// scripts, for use in a synctest bubble. It votes at once, and is closed when the test ends. source
// returns the Lua source for each kind of operation. It is a parameter because
// the tests of package redisnode import this package.
func FakeServer(t testing.TB, o respfake.Options, source func(node.OpKind) string) *respfake.Server {
	s := respfake.New(o)
	t.Cleanup(s.Close)
	s.SetInfo("uptime_in_seconds", "1000000")
	s.Provision(true)
	s.Script(source(node.OpAcquire), acquireInGo)
	s.Script(source(node.OpStamp), stampInGo)
	s.Script(source(node.OpRelease), releaseInGo)
	s.Script(source(node.OpExtend), extendInGo)
	return s
}

// FakeClient returns a go-redis client for s that is closed when the test ends.
func FakeClient(t testing.TB, s *respfake.Server) *redis.Client {
	return newClient(t, FakeOptions(s, 0))
}

// FakeOptions returns client options for s. The index i gives each server in a
// test a distinct address.
func FakeOptions(s *respfake.Server, i int) *redis.Options {
	return &redis.Options{Addr: fmt.Sprint("127.0.0.1:", 7001+i), Dialer: s.Dialer()}
}

// FlushScripts flushes the script cache of each server.
func FlushScripts(t testing.TB, servers ...*respfake.Server) {
	t.Helper()
	for _, s := range servers {
		rdb := FakeClient(t, s)
		if err := rdb.ScriptFlush(context.Background()).Err(); err != nil {
			t.Fatal(err)
		}
		rdb.Close()
	}
}

// KeysOn returns the keys in database 0 of s, except markers.
func KeysOn(s *respfake.Server) (keys []string) {
	s.Do(0, func(tx *respfake.Tx) { keys = tx.Keys() })
	return slices.DeleteFunc(keys, func(key string) bool { return strings.HasSuffix(key, stored.Marker) })
}

// TokenOn returns the value of key on s, or "" if there is none.
func TokenOn(s *respfake.Server, key string) (token node.Token) {
	s.Do(0, func(tx *respfake.Tx) {
		text, _, _ := tx.Get(key)
		token = node.Token(text)
	})
	return token
}

// FakeKinds lists fake server configurations that differ in how commands or replies are encoded.
var FakeKinds = map[string]struct {
	Server   respfake.Options
	Protocol int // RESP version for redis.Options.Protocol
}{
	"Redis 7":                {},
	"Redis 7, RESP3":         {Protocol: 3},
	"Redis 6.2":              {Server: respfake.Options{Version: "6.2.14"}},
	"cluster":                {Server: respfake.Options{Cluster: true}},
	"cluster, INFO denied":   {Server: respfake.Options{Cluster: true, Users: map[string]respfake.User{"default": {Deny: []string{"info"}}}}},
	"Redis 6.2, INFO denied": {Server: respfake.Options{Version: "6.2.14", Users: map[string]respfake.User{"default": {Deny: []string{"info"}}}}},
}

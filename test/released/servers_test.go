package released

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// durable holds the server arguments that Config.DurableNodes requires.
var durable = []string{"--appendonly", "yes", "--appendfsync", "always"}

// startNodes starts n Redis servers and returns their URLs. The servers stop
// when the test ends. args are added to their command lines.
func startNodes(t *testing.T, n int, args ...string) (urls []string) {
	t.Helper()
	for range n {
		urls = append(urls, "redis://"+redisproc.StartForTest(t, redisproc.Options{Args: args}).Addr())
	}
	return urls
}

// startCluster starts a Cluster with one master and returns its address. It stops when the
// test ends.
func startCluster(t *testing.T) string {
	t.Helper()
	cluster, err := scene.StartCluster(guarded(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	return cluster.Addrs()[0]
}

// mark lets clients with the given key prefixes use the nodes at once, and returns urls.
func mark(t *testing.T, urls []string, prefixes ...string) []string {
	t.Helper()
	for _, prefix := range prefixes {
		if err := scene.Mark(t.Context(), urls, prefix); err != nil {
			t.Fatal(err)
		}
	}
	return urls
}

// newClient returns a client that is connected to url until the test ends.
func newClient(t *testing.T, url string) *redis.Client {
	t.Helper()
	options, err := redis.ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	options.ContextTimeoutEnabled = true
	c := redis.NewClient(options)
	t.Cleanup(func() { c.Close() })
	if err := c.Ping(context.WithoutCancel(t.Context())).Err(); err != nil {
		t.Fatal(err)
	}
	return c
}

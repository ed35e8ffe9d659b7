package redisstore

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestCheckServerInfoReportsUnsafeSettings(t *testing.T) {
	fit := map[string]string{
		"redis_version": "7.0.15", "role": "master", "maxmemory": "1048576", "maxmemory_policy": "noeviction", "aof_enabled": "1",
	}
	for _, c := range []struct{ fact, value, want string }{
		{"role", "master", ""},
		{"role", "slave", "role"},
		{"redis_version", "4.0.14", "version"},
		{"redis_version", "5.0.0", ""},
		{"redis_version", "10.0.0", ""},
		{"redis_version", "", "version"},
		{"maxmemory_policy", "volatile-lru", "maxmemory-policy"}, // records have a TTL, so this policy evicts them
		{"maxmemory_policy", "allkeys-lru", "maxmemory-policy"},
		{"maxmemory", "0", ""},
		{"aof_enabled", "0", "appendonly"},
	} {
		info := ""
		for name, value := range fit {
			if name == c.fact {
				value = c.value
			}
			info += name + ":" + value + "\r\n"
		}
		err := checkServerInfo(parseInfo(info))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s is %q: %v, want %q", c.fact, c.value, err, c.want)
		}
	}
}

func TestCheckQueriesServer(t *testing.T) {
	redisproc.Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	master, err := net.Listen("tcp", "127.0.0.1:0") // never replies
	if err != nil {
		t.Fatal(err)
	}
	defer master.Close()
	host, port, _ := net.SplitHostPort(master.Addr().String())
	for _, c := range []struct {
		args     []string
		outlasts bool
		want     []string
	}{
		{args: []string{"--appendonly", "yes"}},
		{want: []string{"appendonly"}},
		{args: []string{"--appendonly", "yes", "--maxmemory", "100mb", "--maxmemory-policy", "volatile-ttl"}, want: []string{"maxmemory-policy"}},
		{args: []string{"--appendonly", "yes", "--replicaof", host, port}, want: []string{"role"}},
		{args: []string{"--appendonly", "yes"}, outlasts: true, want: []string{"ContextTimeoutEnabled"}},
	} {
		server, err := redisproc.Start(ctx, redisproc.Options{Args: c.args})
		if err != nil {
			t.Fatal(err)
		}
		client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: !c.outlasts})
		err = New(client, Config{}).Check(ctx)
		if (err != nil) != (len(c.want) > 0) {
			t.Errorf("%q: %v", c.args, err)
		}
		for _, word := range c.want {
			if err != nil && !strings.Contains(err.Error(), word) {
				t.Errorf("%q: %v, want %s", c.args, err, word)
			}
		}
		client.Close()
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	}
}

package redisstore

import (
	"context"
	"fmt"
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
		err := checkServerInfo(parseInfo(info), false)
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

func TestCheckReportsRefusedCommands(t *testing.T) {
	const user = "--user shop on >secret +@all "
	for _, c := range []struct {
		args   string
		loaded []*redis.Script
		want   string
	}{
		{args: "~idem:*"},
		{args: "~idem:orders:*"},
		{args: "~idem:* -@scripting", want: "cannot run scripts"},
		{args: "~idem:orders:* -eval", want: "'eval'"},
		{args: "~idem:orders:* -evalsha", want: "'evalsha'"},
		{args: "~idem:* -hgetall", want: "'hgetall'"},
		{args: "~idem:orders:* -hmget", want: "'hmget'"},
		{args: "~idem:* -pttl", want: "add +pttl"},
		{args: "~idem:* -time", want: "add +time"},
		{args: "~idem:* --rename-command EVAL hidden", want: "unknown command"},
		{args: "~idem:* -eval", loaded: []*redis.Script{getScript, claimScript}, want: "'eval'"},
		{args: "~idem:* -eval", loaded: []*redis.Script{claimScript, completeScript}},
	} {
		t.Run(c.args, func(t *testing.T) {
			server := redisproc.StartForTest(t, redisproc.Options{Args: strings.Fields("--appendonly yes " + user + c.args)})
			client := redis.NewClient(&redis.Options{Addr: server.Addr(), Username: "shop", Password: "secret", ContextTimeoutEnabled: true})
			defer client.Close()
			for _, script := range c.loaded {
				if err := script.Load(t.Context(), client).Err(); err != nil {
					t.Fatal(err)
				}
			}
			err := New(client, Config{}).Check(t.Context())
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got error %v, want %q", err, c.want)
			}
			if changes := parseInfo(client.Info(t.Context(), "persistence").Val())["rdb_changes_since_last_save"]; changes != "0" {
				t.Errorf("Check made %q changes, want 0", changes)
			}
		})
	}
}

package redisnode

import (
	"reflect"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestInfoIsRead(t *testing.T) {
	all := []string{"uptime_in_seconds", "connected_slaves", "maxmemory"}
	for name, test := range map[string]struct {
		info, config string
		want         node.Facts
	}{
		"empty": {"", "", node.Facts{Unreported: all}},
		"loading": {
			"redis_version:7.0.15\r\nrun_id:abc\r\nuptime_in_seconds:7\r\nloading:1\r\naof_enabled:0\r\nrole:master\r\n", "",
			node.Facts{Server: "redis", Version: "7.0.15", RedisVersion: "7.0.15", UptimeS: 7, Loading: true},
		},
		"redis 6.2, a replica": {
			"# Server\r\nredis_version:6.2.14\r\nredis_mode:standalone\r\nrun_id:abc\r\nuptime_in_seconds:7\r\n" +
				"# Persistence\r\nloading:0\r\nrdb_last_bgsave_status:err\r\naof_enabled:0\r\naof_last_write_status:ok\r\n" +
				"# Replication\r\nrole:slave\r\nmaster_replid:def\r\n# Memory\r\nmaxmemory:1024\r\nmaxmemory_policy:allkeys-lru\r\n",
			"",
			node.Facts{
				Server: "redis", Version: "6.2.14", RedisVersion: "6.2.14", RunID: "abc", ReplicationID: "def", UptimeS: 7, Role: "replica",
				Unreported: all[1:2], MaxMemory: 1024, MaxMemoryPolicy: "allkeys-lru", Persistence: node.Persistence{AppendOnly: "no", LastSave: "err"},
			},
		},
		"valkey, in a cluster, on disk": {
			"redis_version:7.2.4\r\nserver_name:valkey\r\nvalkey_version:9.1.2\r\nserver_mode:cluster\r\ncluster_enabled:1\r\nrun_id:abc\r\nuptime_in_seconds:-3\r\n" +
				"loading:0\r\nrdb_last_bgsave_status:ok\r\naof_enabled:1\r\naof_last_write_status:ok\r\naof_last_bgrewrite_status:err\r\nrole:master\r\n",
			"appendonly:no\r\nappendfsync:always\r\nno-appendfsync-on-rewrite:no\r\nsave:3600 1 300 100",
			node.Facts{
				Server: "valkey", Version: "9.1.2", RedisVersion: "7.2.4", RunID: "abc", UptimeS: -3, Role: "master", Cluster: true, Unreported: all[1:],
				Persistence: node.Persistence{
					AppendOnly: "yes", AppendFsync: "always", NoFsyncOnRewrite: "no", Save: "3600 1 300 100", LastSave: "ok", LastAppend: "ok", LastRewrite: "err",
				},
			},
		},
		"no INFO":           {"", "appendonly:yes\r\nappendfsync:everysec", node.Facts{Unreported: all, Persistence: node.Persistence{AppendOnly: "yes", AppendFsync: "everysec"}}},
		"server_name redis": {"redis_version:7.4.0\r\nserver_name:redis\r\n", "", node.Facts{Server: "redis", Version: "7.4.0", RedisVersion: "7.4.0", Unreported: all}},
		"malformed numbers": {"redis_version:7.4.0\r\nuptime_in_seconds:x\r\nmaxmemory:much\r\nloading\r\n", "", node.Facts{
			Server: "redis", Version: "7.4.0", RedisVersion: "7.4.0", Unreported: all,
		}},
	} {
		var got node.Facts
		readInfo(&got, parseInfo(test.info))
		readConfig(&got, parseInfo(test.config))
		if !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: got %+v\nwant %+v", name, got, test.want)
		}
	}
}

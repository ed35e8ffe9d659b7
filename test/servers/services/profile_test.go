package services

import (
	"maps"
	"strings"
	"time"
)

// A profile describes how a service differs from a plain Redis server.
type profile struct {
	info             map[string]string // all fields of INFO
	blocked          map[string]string // error replies, by command or "COMMAND SUBCOMMAND"
	blockedInScripts map[string]string // the same for commands that a script calls

	needsKeys          bool          // scripts without keys are rejected
	declaredKeysOnly   bool          // scripts may access only their KEYS
	longestTTL         time.Duration // if not zero, scripts cannot set a longer TTL
	dropsReplicaWrites bool          // a write to a replica closes the connection
	dropsHello         bool          // HELLO closes the connection

	routesByFirstKey bool   // a script runs on its first key's shard, whatever its other keys are
	crossSlot        string // otherwise, the reply to a script that spans slots, if not CROSSSLOT
	ignoresTags      bool   // the whole key selects its shard
	clusterNodes     int    // in CLUSTER INFO, if more than 1
	oneShard         bool   // CLUSTER INFO says that those nodes form one shard
}

// Special values in profile.info.
const (
	asReal     = "\x00real"  // the field of the real server, if it has one
	fixedRunID = "\x00fixed" // a run_id that differs between services and never changes
)

// fields parses a list of INFO fields. "name" is taken from the real server,
// "name:value" is fixed, and "-name" removes an earlier field.
func fields(list string) map[string]string {
	info := map[string]string{}
	for _, field := range strings.Fields(list) {
		if name, value, fixed := strings.Cut(field, ":"); fixed {
			info[name] = value
		} else if field[0] == '-' {
			delete(info, field[1:])
		} else {
			info[name] = asReal
		}
	}
	return info
}

// unknown returns the replies of a server that does not know the given commands.
func unknown(commands ...string) map[string]string {
	blocked := map[string]string{}
	for _, command := range commands {
		blocked[command] = "ERR unknown command '" + command + "'"
	}
	return blocked
}

const (
	// longUp hides that a server is new.
	longUp = " uptime_in_seconds:864000 "
	// likeRedis has every field that the library reads.
	likeRedis = longUp + `redis_version:7.2.4 redis_mode:standalone run_id server_time_usec maxmemory:1073741824
		maxmemory_policy:noeviction loading aof_enabled role connected_slaves master_replid master_replid2 cluster_enabled:0 `
	evicting  = " maxmemory_policy:volatile-lru "
	inCluster = " redis_mode:cluster cluster_enabled:1 "
	// likeEnterprise lacks master_replid and maxmemory.
	likeEnterprise = `redis_version:7.4.0 run_id:` + fixedRunID + ` uptime_in_seconds:94608000 aof_enabled role connected_slaves:0
		cluster_enabled:0 server_time_usec:1000000000000000 redis_build_id:0000000000000000000000000000000000000000 `
)

var (
	plainRedis = profile{info: fields(likeRedis)}
	serverless = profile{
		info:             fields("redis_version:7.1 redis_mode:cluster run_id:0 role:master connected_slaves:1 cluster_enabled:1"),
		blocked:          unknown("CONFIG"),
		blockedInScripts: map[string]string{"TIME": "ERR This Redis command is not allowed from script"},
		needsKeys:        true,
	}
	enterprise = enterpriseWith("maxmemory_policy:noeviction")
	upstash    = profile{info: fields("upstash_version:1.12.0 redis_version:6.2.6 redis_mode:standalone maxmemory:1073741824 maxmemory_policy:noeviction role connected_slaves cluster_enabled:0")}
	dragonfly  = profile{
		info:             fields(longUp + "redis_version:7.4.0 dragonfly_version:df-v1.30.0 maxmemory:1073741824 maxmemory_policy:noeviction role connected_slaves master_replid"),
		declaredKeysOnly: true,
		longestTTL:       (1<<28 - 1) * time.Second,
	}
)

// Sharding proxies.
var (
	codis = profile{info: fields(likeRedis), routesByFirstKey: true, blocked: map[string]string{
		"INFO REPLICATION": "ERR backend server 'replication' not found",
		"CLIENT":           "ERR handle request, command 'CLIENT' is not allowed",
		"PUBLISH":          "ERR handle request, command 'PUBLISH' is not allowed",
		"SUBSCRIBE":        "ERR handle request, command 'SUBSCRIBE' is not allowed",
	}}
	predixy          = profile{info: fields("RedisMode:proxy"), blocked: unknown("CLIENT", "HELLO", "TIME"), routesByFirstKey: true, ignoresTags: true}
	envoyWithoutInfo = profile{blocked: unknown("INFO", "CLIENT", "HELLO"), routesByFirstKey: true, ignoresTags: true}
	envoy            = profile{
		info:    fields(likeRedis + inCluster + "run_id:" + fixedRunID + " -loading -aof_enabled -role -connected_slaves -master_replid -master_replid2"),
		blocked: unknown("CLIENT"), routesByFirstKey: true, clusterNodes: 6,
	}
	alibaba = profile{info: fields(likeRedis), blocked: unknown("CLIENT ID"), crossSlot: "ERR 'EVALSHA' command keys must in same slot"}

	checksScripts = profile{info: fields(likeRedis), blocked: map[string]string{
		"EVAL": "ERR bad lua script for redis cluster, all the keys that the script uses should be passed using the KEYS array",
	}}
)

// rejectsCrossSlot returns a proxy that looks like Redis until it sends the given reply.
func rejectsCrossSlot(reply string) profile {
	return profile{info: fields(likeRedis), crossSlot: reply}
}

func elastiCache(more string) profile {
	return profile{info: fields(likeRedis + more), blocked: unknown("CONFIG", "CLIENT SETINFO"), dropsReplicaWrites: true}
}

func memorystore(more string) profile {
	return profile{info: fields(likeRedis + more), blocked: map[string]string{"CONFIG": "ERR unknown command `CONFIG`"}}
}

func memorystoreCluster(more string) profile {
	return profile{info: fields(likeRedis + inCluster + more), blocked: map[string]string{
		"CONFIG GET":     "NOPERM User default has no permissions to run the 'config|get' command",
		"CLIENT SETINFO": "NOPERM User default has no permissions to run the 'client|setinfo' command",
	}}
}

func memoryDB(more string) profile {
	return profile{info: fields(likeRedis + inCluster + "server_name:valkey " + more), blocked: unknown("CONFIG")}
}

// defaultMemoryDB has one shard, which consists of a master and a replica.
func defaultMemoryDB() profile {
	p := memoryDB("connected_slaves:1")
	p.clusterNodes, p.oneShard = 2, true
	return p
}

// newDragonfly is version 2.2 or later, which reports a run_id.
func newDragonfly() profile {
	p := dragonfly
	p.info = maps.Clone(p.info)
	maps.Copy(p.info, fields("run_id dragonfly_version:df-v2.2.0"))
	return p
}

func azureCache(more string) profile {
	info := fields(longUp + "redis_version:6.0.14 run_id maxmemory:1073741824 maxmemory_policy:noeviction role cluster_enabled:0 " + more)
	return profile{info: info, blocked: unknown("CONFIG")}
}

func enterpriseWith(more string) profile {
	return profile{info: fields(likeEnterprise + more), blocked: map[string]string{
		"CONFIG GET": "ERR Unsupported CONFIG parameter", "CLUSTER INFO": "ERR command is not allowed",
	}}
}

func garnet(lua bool) profile {
	p := profile{info: fields(longUp + "redis_version:7.4.3 server_name:garnet garnet_version:1.0.90 run_id role connected_slaves master_replid")}
	if !lua {
		const disabled = "ERR This instance has Lua scripting support disabled"
		p.blocked = map[string]string{"EVAL": disabled, "EVALSHA": disabled}
	}
	return p
}

func keyDB(more string) profile {
	return profile{info: fields(likeRedis + "redis_version:6.3.4 mvcc_depth:0 " + more)}
}

func kvrocks(more string) profile {
	return profile{info: fields(longUp + "redis_version:4.0.0 role " + more)}
}

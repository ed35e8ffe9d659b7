package respfake

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// info holds the values reported by INFO, HELLO and CONFIG GET. It is guarded
// by Server.mu.
type info struct {
	started   time.Time
	fields    map[string]string
	overrides map[string]string // set by SetInfo; kept across restarts
	boots     int
}

// sections lists the INFO sections and their fields in output order.
var sections = []struct {
	name   string
	fields []string
}{
	{"Server", []string{"redis_version", "server_name", "valkey_version", "redis_mode", "server_mode", "process_id", "run_id", "uptime_in_seconds"}},
	{"Memory", []string{"maxmemory", "maxmemory_policy"}},
	{"Replication", []string{"role", "connected_slaves", "master_replid"}},
	{"Cluster", []string{"cluster_enabled"}},
}

func (i *info) boot(opt Options) {
	mode, enabled := "standalone", "0"
	if opt.Cluster {
		mode, enabled = "cluster", "1"
	}
	i.boots++
	i.started = time.Now()
	i.fields = map[string]string{
		"redis_version":    opt.Version,
		"redis_mode":       mode,
		"process_id":       strconv.Itoa(1000 + i.boots),
		"run_id":           randomID(),
		"maxmemory":        "0",
		"maxmemory_policy": "noeviction",
		"role":             "master",
		"connected_slaves": "0",
		"master_replid":    randomID(),
		"cluster_enabled":  enabled,

		"cluster_known_nodes": "1", // reported only by CLUSTER INFO
	}
	if opt.Valkey != "" {
		delete(i.fields, "redis_mode")
		i.fields["server_name"], i.fields["valkey_version"], i.fields["server_mode"] = "valkey", opt.Valkey, mode
	}
}

// randomID returns 40 random hexadecimal digits, so that two servers in a test
// are never mistaken for the same process.
func randomID() string {
	var b [20]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

func (i *info) field(name string, now time.Time) string {
	if value, ok := i.overrides[name]; ok {
		return value
	}
	if name == "uptime_in_seconds" {
		return strconv.FormatInt(int64(now.Sub(i.started)/time.Second), 10)
	}
	return i.fields[name]
}

// SetInfo overrides an INFO field, such as role, run_id or maxmemory_policy, in
// every reply that reports it. The value persists across restarts until it is
// set again.
//
// SetInfo panics unless field is an INFO field or cluster_known_nodes.
func (s *Server) SetInfo(field, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.info.fields[field]; !known && field != "uptime_in_seconds" {
		panic(fmt.Sprintf("respfake: INFO has no field %q", field))
	}
	if s.info.overrides == nil {
		s.info.overrides = make(map[string]string)
	}
	s.info.overrides[field] = text
}

func infoCommand(x *call) any {
	if len(x.args) > 1 && !x.srv.versionAtLeast(7, 0) {
		return errSyntax
	}
	wanted := make(map[string]bool)
	for _, arg := range x.args {
		wanted[strings.ToLower(arg)] = true
	}
	all := len(x.args) == 0 || wanted["all"] || wanted["default"] || wanted["everything"]
	var parts []string
	for _, sec := range sections {
		if !all && !wanted[strings.ToLower(sec.name)] {
			continue
		}
		part := "# " + sec.name + "\r\n"
		for _, f := range sec.fields {
			if _, has := x.srv.info.fields[f]; !has && f != "uptime_in_seconds" {
				continue // specific to Redis or to Valkey
			}
			part += f + ":" + x.srv.info.field(f, x.now) + "\r\n"
		}
		parts = append(parts, part)
	}
	return verbatim(strings.Join(parts, "\r\n"))
}

// configGet implements CONFIG GET for maxmemory and maxmemory-policy, the
// parameters that affect lock safety.
func configGet(x *call) any {
	found := mapping{}
	for _, name := range []string{"maxmemory", "maxmemory-policy"} {
		for _, pattern := range x.args {
			if stored.MatchGlob(strings.ToLower(pattern), name) {
				field := strings.ReplaceAll(name, "-", "_")
				found = append(found, name, x.srv.info.field(field, x.now))
				break
			}
		}
	}
	return found
}

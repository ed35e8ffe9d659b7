package redisstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// minVersion is the oldest major version of Redis in which a script can write after reading the clock.
const minVersion = 5

// Check verifies that the server, or every master of a cluster, can store
// records reliably. The returned error lists every problem found: a server that
// evicts keys, is a replica, is too old or has AOF persistence disabled, or a
// client that ignores context deadlines. Call Check at startup; an application
// may choose to tolerate some of the problems. With [Config.AllowEviction],
// it does not report eviction.
//
// Check also reports a user who may not call INFO, run scripts or read records, and a server
// without EVAL. It writes nothing, so it cannot verify the permission to write.
// It cannot verify key patterns either, because it does not know the operations'
// names. If the patterns exclude the key that it reads, Check passes, but the
// server adds an entry to its ACL LOG.
//
// Check does not report the risk of losing writes in a failover, which exists
// in every deployment with replicas.
func (s *Store) Check(ctx context.Context) error {
	masters, err := s.masters(ctx)
	if err != nil {
		return err
	}
	errs := []error{checkClientTimeouts(s.client)}
	for _, master := range masters {
		// Before Redis 7.0, INFO accepts only one section.
		var info strings.Builder
		for _, section := range []string{"server", "replication", "memory", "persistence"} {
			text, err := master.Info(ctx, section).Result()
			if isCommandDenied(err) {
				return fmt.Errorf("redisstore: cannot check the server: %w: add +info to the user's ACL; without it, new keys need Config.AllowEviction", err)
			}
			if err != nil {
				return err
			}
			info.WriteString(text)
		}
		errs = append(errs, checkServerInfo(parseInfo(info.String()), s.allowEviction))
	}
	key := s.prefix + "redisstore.Check"
	for _, master := range masters {
		if err := errors.Join(checkScripts(ctx, master, key), checkReads(ctx, master, key)); err != nil {
			errs = append(errs, err)
			break // the other masters would repeat it
		}
	}
	return errors.Join(errs...)
}

// checkScripts returns an error if master refuses the commands that run scripts.
func checkScripts(ctx context.Context, master redis.UniversalClient, key string) error {
	// Call both commands directly: if an ACL denies the key, Script.Run would never reach EVAL.
	err := getScript.Eval(ctx, master, []string{key}).Err()
	if !isCommandRefused(err) || hasScripts(ctx, master) {
		err = getScript.EvalSha(ctx, master, []string{key}).Err()
	}
	if isCommandRefused(err) {
		return fmt.Errorf("redisstore: cannot run scripts: %w: allow EVAL and EVALSHA", redactedError{err})
	}
	return nil
}

// hasScripts reports whether the claim and complete scripts are loaded, so that a request needs no
// EVAL. SCRIPT EXISTS would need a further permission, so it runs them without a key, which makes a
// loaded script fail harmlessly at its first read.
func hasScripts(ctx context.Context, master redis.UniversalClient) bool {
	for _, script := range []*redis.Script{claimScript, completeScript} {
		if redis.HasErrorPrefix(script.EvalSha(ctx, master, nil).Err(), "NOSCRIPT") {
			return false
		}
	}
	return true
}

// checkReads returns an error if the user may not read records as the scripts do.
func checkReads(ctx context.Context, master redis.UniversalClient, key string) error {
	var errs []error
	for _, cmd := range []redis.Cmder{master.HGetAll(ctx, key), master.HMGet(ctx, key, "st"), master.PTTL(ctx, key), master.Time(ctx)} {
		if err := cmd.Err(); isCommandDenied(err) {
			errs = append(errs, fmt.Errorf("redisstore: cannot read records: %w: add +%s to the user's ACL", err, cmd.Name()))
		}
	}
	return errors.Join(errs...)
}

// isCommandRefused reports whether the server denies a command, or does not have it.
func isCommandRefused(err error) bool {
	return isCommandDenied(err) || redis.HasErrorPrefix(err, "unknown command")
}

// isCommandDenied reports whether an ACL denies a command, as opposed to its key, which is checked later.
func isCommandDenied(err error) bool {
	return redis.HasErrorPrefix(err, "NOPERM") && strings.Contains(err.Error(), "to run the")
}

// checkClientTimeouts returns an error if client is known to ignore context deadlines.
func checkClientTimeouts(client redis.UniversalClient) error {
	enabled := true
	switch c := client.(type) {
	case *redis.Client:
		enabled = c.Options().ContextTimeoutEnabled
	case *redis.ClusterClient:
		enabled = c.Options().ContextTimeoutEnabled
	}
	if !enabled {
		return errors.New("redisstore: client ignores context deadlines: set ContextTimeoutEnabled to true")
	}
	return nil
}

// checkServerInfo returns an error if INFO shows a server that is loading, too old, a replica, or can lose records.
func checkServerInfo(fields map[string]string, allowEviction bool) error {
	if fields["loading"] == "1" { // aof_enabled is 0 until the append-only file has been read
		return errors.New("redisstore: server is loading its data: check again when it has finished")
	}
	var errs []error
	report := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	major, _, _ := strings.Cut(fields["redis_version"], ".")
	if v, err := strconv.Atoi(major); err != nil || v < minVersion {
		report("redisstore: server version is %q: want %d or later", fields["redis_version"], minVersion)
	}
	if fields["role"] != "master" {
		report("redisstore: server role is %q: want master", fields["role"])
	}
	policy := fields["maxmemory_policy"]
	if !allowEviction && policy != "noeviction" && fields["maxmemory"] != "0" {
		report("redisstore: maxmemory-policy is %q: records can be evicted; use a separate server, "+
			"or set it to noeviction, after which a full server rejects all writes, or set Config.AllowEviction", policy)
	}
	if fields["aof_enabled"] != "1" {
		report("redisstore: appendonly is off: a restart can lose records; set it to yes")
	}
	return errors.Join(errs...)
}

// parseInfo returns the fields of an INFO reply.
func parseInfo(info string) map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(info) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

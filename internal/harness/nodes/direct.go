package nodes

import (
	"context"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// Direct is a Redis client for inspecting a server without going through a
// Locker. It uses a single connection and never retries a command.
type Direct struct{ *redis.Client }

// Reach returns a client for the server that o specifies. It overwrites the
// pool, retry, timeout and handshake settings in o.
func Reach(o *redis.Options) Direct {
	o.PoolSize, o.PipelinePoolSize, o.MaxRetries, o.DialerRetries = 1, -1, -1, 1
	o.DisableIdentity, o.ContextTimeoutEnabled, o.ReadTimeout = true, true, readTimeout
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	return Direct{redis.NewClient(o)}
}

// Client returns a client for the server at addr.
func Client(addr string) Direct { return Reach(&redis.Options{Addr: addr}) }

// Fields returns the fields of an INFO section, keyed by name.
func (d Direct) Fields(ctx context.Context, section string) (map[string]string, error) {
	text, err := d.Info(ctx, section).Result()
	fields := make(map[string]string)
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	return fields, err
}

// Name returns the server's product name and version, such as "redis 7.0.15".
// For a compatible server such as Valkey, it returns that product's own version
// rather than the Redis version that it emulates.
func (d Direct) Name(ctx context.Context) (string, error) {
	fields, err := d.Fields(ctx, "server")
	if name := fields["server_name"]; name != "" && name != "redis" {
		return name + " " + fields[name+"_version"], err
	}
	return "redis " + fields["redis_version"], err
}

// Keys returns the keys that start with prefix, split into lock keys and fence
// counters. A counter outlives its lock. Marker keys are omitted.
func (d Direct) Keys(ctx context.Context, prefix string) (locks, counters []string, err error) {
	keys := d.Scan(ctx, 0, prefix+"*", 1000).Iterator()
	for key := range keys.Vals(ctx) {
		switch {
		case strings.HasSuffix(key, stored.Marker):
		case strings.Contains(key, stored.CounterMark):
			counters = append(counters, key)
		default:
			locks = append(locks, key)
		}
	}
	return locks, counters, keys.Err()
}

// IsEmpty reports whether all databases are empty.
func (d Direct) IsEmpty(ctx context.Context) (bool, error) {
	text, err := d.Info(ctx, "keyspace").Result()
	return !strings.Contains(text, ":keys="), err
}

// RoundTrip returns the latency of a PING, excluding connection setup.
func (d Direct) RoundTrip(ctx context.Context) (time.Duration, error) {
	if err := d.Ping(ctx).Err(); err != nil { // establish the connection
		return 0, err
	}
	began := time.Now()
	err := d.Ping(ctx).Err()
	return time.Since(began), err
}

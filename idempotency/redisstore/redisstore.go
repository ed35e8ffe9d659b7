// Package redisstore stores idempotency records in Redis 5 or later, or in
// Valkey. Each record is a hash and each call runs one single-key script, so
// Redis Cluster is supported. Leases are measured on the server's clock.
//
// Redis can lose acknowledged writes: in a restart before they reach disk, or in
// a failover before they reach the replica. If a record is lost, the next retry
// executes the operation again. If that is unacceptable, reject duplicates with a
// constraint in the application's database. [Store.Check] detects unsafe server
// settings. A server that can evict records, or whose ACL denies INFO, gets no
// new keys; see [Config.AllowEviction].
package redisstore

import (
	"context"
	_ "embed" // for the scripts
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/redisreply"
)

var (
	//go:embed claim.lua
	claimSource string
	//go:embed renew.lua
	renewSource string
	//go:embed complete.lua
	completeSource string
	//go:embed unknown.lua
	unknownSource string
	//go:embed abandon.lua
	abandonSource string
	//go:embed resolve.lua
	resolveSource string
	//go:embed get.lua
	getSource string

	claimScript    = redis.NewScript(claimSource)
	renewScript    = redis.NewScript(renewSource)
	completeScript = redis.NewScript(completeSource)
	unknownScript  = redis.NewScript(unknownSource)
	abandonScript  = redis.NewScript(abandonSource)
	resolveScript  = redis.NewScript(resolveSource)
	getScript      = redis.NewScript(getSource)
)

// A Config configures a [Store]. The zero value is valid.
type Config struct {
	// KeyPrefix is prepended to every Redis key, followed by a colon. If empty,
	// "idem" is used, as in "idem:orders:u1001:req-001".
	KeyPrefix string

	// AllowEviction accepts a server that can evict keys, where a retry executes again if its
	// record was evicted. If false, Claim fails there for every key without a record, and a Guard
	// acts as if the store were unavailable. The same happens if the user's ACL lacks +info, which
	// hides the policy. Existing records still work. A busy Store needs about a second to notice a
	// new policy, and no Store notices it on a server that has no INFO command.
	AllowEviction bool
}

// A Store is a Redis implementation of [idempotency.Store], [idempotency.Lister] and
// [idempotency.Resolver]. It is safe for concurrent use.
type Store struct {
	client        redis.UniversalClient
	prefix        string // starts every Redis key: Config.KeyPrefix and a colon
	allowEviction bool   // Config.AllowEviction
	checks        evictionChecks
}

// New returns a Store that uses client. The caller is responsible for closing client. The client's
// ContextTimeoutEnabled option must be set; otherwise calls ignore context deadlines.
//
// For several masters, pass a *redis.ClusterClient, a *redis.Ring, or a type that embeds one. Other
// wrappers hide the masters, so [Store.List], [Store.Check] and [idempotency.Guard.Sweep] fail.
func New(client redis.UniversalClient, c Config) *Store {
	if c.KeyPrefix == "" {
		c.KeyPrefix = "idem"
	}
	return &Store{client: client, prefix: c.KeyPrefix + ":", allowEviction: c.AllowEviction}
}

// runScript runs script on the record for k, and removes the command's arguments from any error.
func (s *Store) runScript(ctx context.Context, script *redis.Script, k idempotency.Key, args ...any) *redis.Cmd {
	// The client may resend the command after a lost reply. Every script is safe to run twice.
	cmd := script.Run(ctx, s.client, []string{s.prefix + k.String()}, args...)
	if err := cmd.Err(); err != nil {
		cmd.SetErr(redactedError{err})
	}
	return cmd
}

// redactedError omits the command arguments that a server error echoes, such as the key and the owner's token.
type redactedError struct {
	err error // the original error, whose text may still contain keys and tokens
}

// Error returns the error's text without the command arguments that Redis echoed, such as keys and tokens.
func (e redactedError) Error() string { return redisreply.WithoutWords(e.err.Error()) }
func (e redactedError) Unwrap() error { return e.err }

// runOwnerScript runs a script that returns an integer. Zero means that the caller
// does not own the record and is reported as ErrLeaseLost.
func (s *Store) runOwnerScript(ctx context.Context, script *redis.Script, k idempotency.Key, args ...any) (int, error) {
	code, err := s.runScript(ctx, script, k, args...).Int()
	if err == nil && code == 0 {
		err = idempotency.ErrLeaseLost
	}
	return code, err
}

// Claim implements [idempotency.Store]: it makes the caller the record's owner, or reports why it cannot.
func (s *Store) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	if err := r.Validate(); err != nil {
		return idempotency.Claim{}, err
	}
	checked := !s.allowEviction && s.checks.isDue()
	args := []any{string(r.Owner), millis(r.Lease), millis(r.Retention), r.Holder, formatBool(checked), string(r.Fingerprint)}
	for _, print := range r.Alternates {
		args = append(args, string(print))
	}
	reply, err := s.runScript(ctx, claimScript, r.Key, args...).Slice()
	if hasErrorCode(err, "EVICTING", "NOINFO") {
		s.checks.fail()
		err = fmt.Errorf("redisstore: new key refused: %w, or set Config.AllowEviction", err)
	}
	if err != nil {
		return idempotency.Claim{}, err
	}
	claim, err := readClaim(r.Key, reply)
	if checked && err == nil && claim.Outcome == idempotency.Created {
		s.checks.pass()
	}
	return claim, err
}

// Renew implements [idempotency.Store]: it extends the owner's lease on an IN_PROGRESS record.
func (s *Store) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	_, err := s.runOwnerScript(ctx, renewScript, r.Key, string(r.Owner), millis(r.Lease), millis(r.Retention))
	return err
}

// Complete implements [idempotency.Store]: it stores the owner's result, and marks the record SUCCESS.
func (s *Store) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	began := ""
	if !r.StartedAt.IsZero() {
		began = fmt.Sprint(r.StartedAt.UnixMilli())
	}
	code, err := s.runOwnerScript(ctx, completeScript, r.Key,
		string(r.Owner), millis(r.Retention), r.Response, string(r.Fingerprint), r.Attempt, began)
	return idempotency.Completion(code), err
}

// MarkUnknown implements [idempotency.Store]: the owner marks its record UNKNOWN, for a takeover after r.Pause.
func (s *Store) MarkUnknown(ctx context.Context, r idempotency.UnknownRequest) error {
	_, err := s.runOwnerScript(ctx, unknownScript, r.Key, string(r.Owner), r.Reason, millis(r.Pause), millis(r.Retention))
	return err
}

// Abandon gives up a record whose current attempt had no effect. It deletes the record, or leaves
// it UNKNOWN if an earlier attempt may have taken effect. It implements [idempotency.Store].
func (s *Store) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	_, err := s.runOwnerScript(ctx, abandonScript, r.Key, string(r.Owner), formatBool(r.Reconciled))
	return err
}

// Resolve implements [idempotency.Resolver]: it completes or deletes an UNKNOWN record.
func (s *Store) Resolve(ctx context.Context, r idempotency.Resolution) error {
	code, err := s.runScript(ctx, resolveScript, r.Key, r.Attempt, formatBool(r.Happened), r.Response, millis(r.Retention)).Int()
	if err == nil && code == 0 {
		return idempotency.ErrNotUnknown
	}
	return err
}

// Get implements [idempotency.Store].
func (s *Store) Get(ctx context.Context, k idempotency.Key) (idempotency.Record, error) {
	reply, err := s.runScript(ctx, getScript, k).Slice()
	if err != nil {
		return idempotency.Record{}, err
	}
	if len(reply) == 0 {
		return idempotency.Record{}, idempotency.ErrNotFound
	}
	record, _, err := readRecord(k, reply)
	return record, err
}

// formatBool returns b as a script argument: "1" or "".
func formatBool(b bool) string {
	if b {
		return "1"
	}
	return ""
}

// millis returns d in milliseconds, rounded up so that a lease is never shorter than requested. It
// clamps values near the maximum Duration, so that the result converts back without overflow.
func millis(d time.Duration) int64 {
	d = min(d, math.MaxInt64-time.Millisecond)
	return int64((d + time.Millisecond - 1) / time.Millisecond)
}

// readClaim parses a reply of claim.lua.
func readClaim(k idempotency.Key, reply []any) (idempotency.Claim, error) {
	if len(reply) < 2 {
		return idempotency.Claim{}, malformedReplyError(reply)
	}
	code, ok := reply[0].(int64)
	outcome := idempotency.Outcome(code)
	switch {
	case !ok || code < 0 || outcome > idempotency.Undecided:
		return idempotency.Claim{}, malformedReplyError(reply)
	case outcome == idempotency.Mismatch:
		return idempotency.Claim{Outcome: outcome}, nil
	}
	record, now, err := readRecord(k, reply[2:])
	return idempotency.Claim{
		Outcome: outcome, Record: record, Age: max(0, now.Sub(record.StartedAt)), Left: max(0, record.LeaseUntil.Sub(now)),
	}, err
}

var states = map[string]idempotency.State{
	"P": idempotency.StateInProgress, "S": idempotency.StateSuccess, "U": idempotency.StateUnknown,
}

// readRecord parses the record and the server's time from a reply of claim.lua or get.lua.
func readRecord(k idempotency.Key, reply []any) (idempotency.Record, time.Time, error) {
	if len(reply) != 10 {
		return idempotency.Record{}, time.Time{}, malformedReplyError(reply)
	}
	texts, numbers := map[int]string{}, map[int]int64{}
	for i, a := range reply {
		switch a := a.(type) {
		case string:
			texts[i] = a
		case int64:
			numbers[i] = a
		}
	}
	state := states[texts[0]]
	if state == 0 || len(texts) != 5 || len(numbers) != 5 {
		return idempotency.Record{}, time.Time{}, malformedReplyError(reply)
	}
	now := time.UnixMilli(numbers[7])
	r := idempotency.Record{
		Key: k, State: state, Fingerprint: fingerprint.Print(texts[1]), Attempt: numbers[2],
		Holder: texts[3], Reason: texts[4], StartedAt: time.UnixMilli(numbers[5]),
		ExpiresAt: now.Add(time.Duration(numbers[8]) * time.Millisecond),
	}
	if state == idempotency.StateSuccess {
		r.Response = []byte(texts[9])
	} else {
		r.LeaseUntil = time.UnixMilli(numbers[6])
	}
	return r, now, nil
}

func malformedReplyError(reply []any) error {
	return fmt.Errorf("redisstore: malformed script reply (%d elements)", len(reply))
}

// parseKey returns the record key for the Redis key name, and whether name belongs to this store.
func (s *Store) parseKey(name string) (idempotency.Key, bool) {
	text, ours := strings.CutPrefix(name, s.prefix)
	k, err := idempotency.ParseKey(text)
	return k, ours && err == nil
}

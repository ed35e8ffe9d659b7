// Package quorumlock is a guide to this module, which provides distributed locks on Redis
// or Valkey, scheduled jobs, and idempotent HTTP requests. It has no code: import the
// package for your task.
//
// # Locks
//
// To lock a key on one server or on a majority of several, use
// [github.com/quorumlock/quorumlock/redlock]. Create a Locker with Dial or Open, and call
// Locker.Do. To release the lock yourself, call Locker.Acquire and Lease.Release.
//
// To run a job on one of several hosts, or to elect a leader, use
// [github.com/quorumlock/quorumlock/redlock/jobs]. Start with Once or StartElector.
//
// To reject a write from a holder whose lock has expired, use
// [github.com/quorumlock/quorumlock/fence]. Set redlock.Config.Fenced, and pass the token
// from Lease.Fence to Table.Claim.
//
// # Requests that must take effect once
//
// A lock does not remember finished work, so it cannot stop a retry from placing a second
// order. A Guard can.
//
// To create a Guard that commits your writes and their result in one PostgreSQL
// transaction, use [github.com/quorumlock/quorumlock/idempotency/pgstore]. Start with
// NewTxGuard. In guarded code, write through Tx, lock with Hold, and publish events with
// AfterCommit. An event that must survive a crash needs an outbox table instead.
//
// To guard an HTTP handler, use [github.com/quorumlock/quorumlock/httpguard]. Pass the
// Guard to Idempotent.
//
// To guard other work, such as a message from a queue, use
// [github.com/quorumlock/quorumlock/idempotency]. Call Guard.Do.
//
// To keep a Guard's records in Redis instead, without a transaction, use
// [github.com/quorumlock/quorumlock/idempotency/redisstore]. Pass its Store to
// idempotency.New.
//
// # Testing and monitoring
//
// To test without servers, call New in [github.com/quorumlock/quorumlock/redlocktest] for
// a Locker, or in [github.com/quorumlock/quorumlock/idempotency/memstore] for a Store.
//
// To log outages and lost locks, use [github.com/quorumlock/quorumlock/tracelog]. Set
// redlock.Config.Trace to the result of Lock.
//
// To record OpenTelemetry metrics and spans, use the separate module
// [github.com/quorumlock/quorumlock/telemetry]. Start with New.
//
// # Commands
//
// To run a shell command under a lock, or to check your servers, use
// [github.com/quorumlock/quorumlock/cmd/redlock]. To measure them, use
// [github.com/quorumlock/quorumlock/cmd/redlock-bench].
//
// Most programs need none of the other packages. The [manual] covers deployment,
// operations and guarantees.
//
// [manual]: https://github.com/quorumlock/quorumlock#documentation
package quorumlock

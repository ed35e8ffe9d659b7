// Package redlock implements a distributed lock on Redis or Valkey. Create one [Locker]
// per process with [Open], and run work under a lock with [Locker.Do]:
//
//	locker, err := redlock.Open(client, redlock.Config{KeyPrefix: "lock:", BestEffort: true})
//	if err != nil {
//		return err
//	}
//	defer locker.Close(ctx)
//
//	err = locker.WithMaxWait(time.Second).Do(ctx, "report", func(ctx context.Context, _ *redlock.Lease) error {
//		return writeReport(ctx) // ctx is canceled if the lock is lost
//	})
//
// A restart, flush or failover can lose a lock that is still held. Would a second holder
// do harm?
//   - No: set [Config.BestEffort]. Locking resumes at once.
//   - Yes: set [Config.Strict]. The server is then quarantined: it grants nothing for
//     32 s, until its lost locks have expired. That includes its first use.
//
// A server that votes on locks is a node. With several nodes, as from [Dial] or on a
// Cluster, a lock needs a majority of them, called a quorum.
//
// # Errors
//
// [Ran] reports whether Do called its function. Use [errors.Is] for the cause:
//   - [ErrHeld]: someone else has the lock. Retry later.
//   - [ErrNoQuorum]: too few nodes voted. Alert an operator.
//   - [ErrTooSlow]: acquiring the lock used up its TTL.
//   - [ErrLost]: the lock was lost during the work. Check for partial work.
//   - [ErrClosed], [ErrInvalid]: the Locker is closed, or an argument is invalid.
//
// # Manual
//
// [Production] sets up each deployment, [Operations] explains the settings, and [Recipes]
// has code for common tasks. [Safety] lists the guarantees and their conditions. Above
// all, no lock can stop a paused holder from writing late; see [Lease.Fence]. For
// scheduled jobs and leaders, use package
// [github.com/quorumlock/quorumlock/redlock/jobs].
//
// [Production]: https://github.com/quorumlock/quorumlock/blob/main/docs/production.md
// [Operations]: https://github.com/quorumlock/quorumlock/blob/main/docs/operations.md
// [Recipes]: https://github.com/quorumlock/quorumlock/blob/main/docs/recipes.md
// [Safety]: https://github.com/quorumlock/quorumlock/blob/main/docs/safety.md
package redlock

// To read the implementation, start with attempt in acquire.go. It builds on these
// packages:
//
//	node                the interface to a server
//	audit               checks of the nodes' configuration
//	internal/round      one operation on all nodes: its votes and the fencing token
//	internal/protocol   safety decisions: votes, quarantine, fencing tokens, validity
//	internal/lane       ordered, batched delivery of operations to one node
//	internal/redisnode  the Redis implementation of a node
//	internal/turn       the per-key queue of goroutines, and polling without Config.Fair
//	internal/fair       waiting in the nodes' queues, with Config.Fair
//	internal/split      the resolution of split votes
//	internal/rediserr   classification of error replies

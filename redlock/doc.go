// Package redlock implements a distributed lock on Redis or Valkey. Create one [Locker]
// per process, with [Dial] from addresses or with [Open] from a go-redis client. This
// takes a lock on three independent masters:
//
//	nodes := []string{"10.0.0.1:6379", "10.0.0.2:6379", "10.0.0.3:6379"}
//	locker, err := redlock.Dial(nodes, redlock.Config{KeyPrefix: "lock:"})
//	if err != nil {
//		return err
//	}
//	defer func() {
//		// A canceled context would leave locks behind.
//		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
//		defer cancel()
//		locker.Close(ctx)
//	}()
//
//	// The first lock with a new prefix waits for 32 s.
//	err = locker.WithMaxWait(time.Minute).Do(ctx, "report", func(ctx context.Context, _ *redlock.Lease) error {
//		return writeReport(ctx) // ctx is canceled if the lock is lost
//	})
//
// A server that votes on locks is a node. With several nodes, as here or on a Cluster, a
// lock needs a majority of them, called a quorum.
//
// # Taking a lock
//
// [Locker.Do] waits for the lock, renews it while the function runs, and releases it.
//
// To lock and unlock in separate steps, call [Locker.Acquire] and [Lease.Release].
// [Locker.TryAcquire] is like Acquire, but does not wait for a holder. These leases do not
// renew themselves: they expire after [Config.TTL] unless you call [Lease.KeepAlive] or
// [Lease.Extend].
//
//	lease, err := locker.Acquire(ctx, "report")
//	if err != nil {
//		return err
//	}
//	defer lease.Release(ctx)
//	lease.KeepAlive()
//	return writeReport(lease.Context()) // canceled if the lock is lost
//
// If the work can ignore its context, also check the error of Release, which is [ErrLost]
// if the lock was lost meanwhile. Do makes that check itself.
//
// Behind pgstore's transactional guard, which commits after the handler, take locks with
// [github.com/quorumlock/quorumlock/idempotency/pgstore.Hold] instead.
//
// # Modes
//
// A restart, flush or failover can lose a lock that is still held. Would a second holder
// do harm?
//   - Yes: keep the default. A marker key on each server reveals the loss, and the server is
//     quarantined: it grants nothing for 32 s, until its lost locks have expired. That
//     includes its first use with a KeyPrefix. [Locker.Ready] waits until a quorum can vote.
//     A server that could lose locks undetected, as by eviction, does not vote.
//   - No: set [Config.BestEffort]. Locking starts and resumes at once.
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
// [Production] sets up each deployment, [Operations] explains the settings, and [Locks]
// has code for common tasks. [Safety] lists the guarantees and their conditions. Above
// all, no lock can stop a paused holder from writing late; see [Lease.Fence]. For
// scheduled jobs and leaders, use package
// [github.com/quorumlock/quorumlock/redlock/jobs]. [Migrating] lists the equivalents of
// redislock's and redsync's calls, and explains how to share keys with them.
//
// [Migrating]: https://github.com/quorumlock/quorumlock/blob/main/docs/redsync.md
// [Production]: https://github.com/quorumlock/quorumlock/blob/main/docs/production.md
// [Operations]: https://github.com/quorumlock/quorumlock/blob/main/docs/operations.md
// [Locks]: https://github.com/quorumlock/quorumlock/blob/main/docs/locks.md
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
//	internal/turn       the local queue of goroutines for each key, and polling without Config.Fair
//	internal/fair       waiting in the fair queues on the nodes, with Config.Fair
//	internal/split      the resolution of split votes
//	internal/rediserr   classification of error replies

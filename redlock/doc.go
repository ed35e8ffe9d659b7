// Package redlock is a lock that a majority of independent Redis masters
// grants: it keeps working while a minority of them is down, and no single
// restart gives it to two.
//
// # Using it
//
// [Locker.Do] is the whole life of a lock: it waits, renews while the work runs,
// ends the work's context when the lease is lost, and releases. [Locker.Acquire]
// and [Locker.TryAcquire] return a [Lease] to be kept alive or extended, and
// released, by the caller. [Locker.Audit] says which nodes may vote, and what is
// wrong with them.
//
// Not getting a lock has three reasons, and each wants something else done:
// [ErrHeld] (wait), [ErrNoQuorum] (call somebody), [ErrTooSlow] (the same, or a
// longer TTL). [ErrLost] says that a lease was ours and is not: stop. [Ran] reports
// whether Do called its function.
//
// # The algorithm
//
// A [Locker] has a fixed set of N [Node]s. To acquire a key it draws a fresh
// random token, reads the clock, and sends
//
//	SET key token NX PX ttl GET
//
// to all nodes at once. If a majority of all N grants, the lease is valid for
//
//	TTL - (time since the clock was read) - (allowance for clock drift)
//
// Otherwise whatever was granted, or may yet be, is released again, and Acquire
// tries anew after a random back-off. Extending and releasing compare the token on
// the node and need a majority too. This is the algorithm at
// https://redis.io/docs/latest/develop/use/patterns/distributed-locks/, with
// what its critics asked for where it is in a client's power.
//
// # What is promised
//
// As long as the assumptions below hold, no two leases on a key are valid at once.
// [Lease.Remaining] and the Err of [Lease.Context] never say held after the validity,
// also after the machine's own kernel has suspended it, or its wall clock was stepped.
// Nothing of an attempt or lease that is over stays on a node that can be reached. A node
// that is down, hung or slow delays nobody as long as a majority agrees. A caller's
// context ends every call within NodeTimeout.
//
// With [Config.Fenced] every lease has a number, [Lease.Fence], that is larger than that of
// any lease on the key which was there before it was asked for, whatever clocks, pauses and
// networks do, as long as nodes keep their data. What to do with it is in package fence.
//
// # Who votes
//
// A node has no vote, and is sent nothing, if it is a replica, another address of a
// server that votes already, a member of a cluster that has other nodes, or does not say
// what it is. The last of these [Config.AllowUnidentified] lets vote, and then nothing of
// this section holds for it.
//
// A node that has restarted may have forgotten locks that are still held. It is in
// quarantine until the longest of them has ended, 32 s by default: it is sent everything,
// and nothing that it grants or extends counts. So a restart of a minority is not noticed.
// While a majority is in quarantine, also when all nodes have just been started, nobody gets
// a lock: TryAcquire returns ErrNoQuorum and says in each [Vote] for how much longer, and
// Acquire waits. [Config.DurableNodes] is the operator's word that restarts lose nothing;
// then they cost nothing. A lease that is renewed outlives the restarts of all nodes, one
// after the other: those that have lost its key are given it back.
//
// # What is not
//
// A lease is a lock for a time. It rests on clocks that run alike and are not set forward,
// on nodes that keep the keys which they have granted, and on clients that have the same
// nodes and MaxTTL. It does not stop its holder: a process that is paused, or a write that is
// under way in the network, goes on after the lease has ended, and only the resource that is
// written to can refuse it, with a condition in the write itself. Where two at once would
// cost money, let the database decide: a unique constraint, or a conditional update. All
// conditions, and what happens when one fails, are in docs/safety.md.
//
// # What a Locker keeps
//
// One connection and one goroutine per node, or a few where the node is far, two goroutines
// besides, and none per lock or per call, renewals under way excepted. [Locker.Close] ends
// them all.
package redlock

// To read the implementation, start with attempt in acquire.go. It builds on these
// packages:
//
//	node                the interface to a server
//	audit               checks of the nodes' configuration
//	internal/protocol   safety decisions: votes, quarantine, fencing tokens, validity
//	internal/lane       ordered, batched delivery of operations to one node
//	internal/redisnode  the Redis implementation of a node
//	internal/turn       the per-key queue, and fairness between processes
//	internal/rediserr   classification of error replies

// Package jobs runs scheduled work on one of several hosts.
//
// Use [Once] if every host starts the job at about the same time, as cron does.
// Use an [Elector] for continuous work, and for interval jobs such as "every five
// minutes": each host counts the interval from its own start, so their ticks do
// not coincide.
//
// Neither guarantees exactly one run. A host can crash partway through a job, a
// paused host can continue after it has lost the lock, and a new leader does not
// know what the previous one has done. To commit each period's effect at most
// once, use the job and the period as an idempotency key, and complete it in the
// job's transaction with
// [github.com/quorumlock/quorumlock/idempotency/pgstore.Store.CompleteTx]. See
// docs/jobs.md in the repository.
package jobs

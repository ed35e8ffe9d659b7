// Package jobs runs scheduled work on one of several hosts.
//
// [Once] runs a job at most once per tick, if every host starts it at about the same
// time, as cron does. [Ensure] runs a job at least once per period: it repeats a run that
// failed, and makes up for one that was missed. Use an [Elector] for continuous work.
//
// A tick is one scheduled start of a job. A run's hold is the time from its start during which Once
// skips the job. The claim is a second lock, which picks the host that runs a tick.
//
// Once and Ensure record a job's last start and success on the nodes, until an hour after the hold
// or period; [Status] reads the records. They survive the loss of a minority of the nodes. If all
// copies are lost, as they can be when a single replicated node fails over, the job may run again.
//
// Nothing here guarantees exactly one run. A host can crash partway through a job, a paused host can
// continue after it has lost the lock, and a new leader does not know what the previous one has
// done. To commit each period's effect at most once, use the job and the period as an idempotency
// key, and write in the transaction of
// [github.com/quorumlock/quorumlock/idempotency/pgstore.NewTxGuard]. See docs/jobs.md in the
// repository.
package jobs

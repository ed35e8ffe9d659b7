// Package sim tests the real [redlock.Locker] on simulated nodes, networks and
// clocks. It injects faults and checks the results of calls against the actual
// state of every node.
//
// A seed determines the cluster, the workload and the faults. The same seed
// produces the same run, except in the rare cases where the Go scheduler orders
// goroutines of one process, as in calls with several keys or slots, readers
// that are admitted together, or the first calls of a process that starts
// during an outage.
//
//	go test ./test/sim                                                  # up to 1,500 seeds per workload; 50 with -short
//	go test ./test/sim -run TestSwarm -sim.seeds 50000 -sim.start 7000  # another range
//	make soak SEEDS=1000000                                                 # on all CPUs
//
// When a seed fails, the test prints the command that reproduces it; add
// -sim.log to see every event. It also prints a minimized script that still
// fails. You can save the script to a file, edit it and run it:
//
//	go test ./test/sim -run TestScript -sim.script FILE -v
//
// # Scripts
//
// A script has one line per setting, fault or step. The testdata directory
// contains examples with their expected output, which -sim.update regenerates.
//
//	timely                      # assume clock rates within Drift; with keeping, check mutual exclusion
//	keeping                     # assume no undetected data loss; check that fencing tokens increase
//	callers                     # the workload of DrawCallers
//	restores                    # end with the checks of DrawRestores
//	zones                       # each client is near one node and far from the rest
//	unmarked                    # start without markers instead of with old ones
//	initialized                 # start as after InitUnused on new nodes
//	sentinel                    # nodes report Peer.Failover
//	fair                        # set Config.Fair, except in the first N clients after "unfair N"
//	mixed                       # the workload of DrawFair; reads, semaphore, patient and closes set its Mix
//	nodes 5                     # also clients, keys, workers, acts, slots; must precede lines that refer to them
//	unidentified 2              # n1 and n2 report no IDs and keep no marker; sets AllowUnidentified
//	ttl 1s                      # also maxttl, firstmaxttl, timeout, skew, near, far, delay, readfor
//	slow 0.1                    # a probability (see Weather); also lost, mute, twice
//	at 10ms c1 acquire stock    # also try, keep, extend, release and others (see Step)
//	at 100ms for 2s pause c1    # a fault and its target
//	at 150ms for 30ms cut c* n2 # partition all clients from node 2
//
// The table in kinds.go defines the kinds of faults. To add a kind, add an
// entry.
//
// # Workloads
//
// Each seed runs nine workloads. The [Draw] workload checks leases. The
// [DrawCallers] workload adds zones, simultaneous callers, redelivered
// handovers and Close during work. It checks that a token is taken over at most
// once, that errors name causes that occurred, and that functions which return
// within their lease's validity never overlap. After the random faults, with up
// to a minority of nodes failing, it checks that a free key has a winner and
// that each other caller gets the correct error.
//
// The [DrawIncidents] workload runs either of the others while several nodes lose locks
// at once; see Markers.
//
// The [DrawFair] workload mixes writers, readers and semaphores; see Waiting.
//
// The [DrawRestores] workload runs any of the above. It then checks that a lease on
// a bare majority survives the failure of a minority, or that a lease ends once its
// key is deleted, whichever nodes its holder reaches. If a plan has at least 12 other
// clients, they wait for the key of the lease that must survive.
//
// The [DrawProgress] workload checks that waiters get their turns; see Progress.
//
// Another workload calls jobs.Once or jobs.Ensure; see Jobs.
//
// The last two make a client miss a loss of data, and set Config.BestEffort; see Markers
// and BestEffort.
//
// TestSwarmDistant runs fewer and larger plans. Its clients have enough workers, and are
// far enough from the nodes, to have 32 batches in flight when a connection breaks.
//
// TestSwarmSlowNode delays one nearby node, which then cannot keep up with a busy key.
// Clients send it extra batches, and drop requests for it. If there is no other fault,
// it checks that no acquire is sent long after its lease was released. In a script, write:
//
//	at 1s for 2s delay c* n1 by 40ms  # add to the round trips
//
// IDs such as I1 in comments refer to the invariants in
// test/mutants/verdict.go, which classifies violations by their text.
//
// # Markers
//
// Clients use the default mode unless a plan sets BestEffort. They must then keep a marker
// on every node that is not unidentified, and on no other. The judge checks mutual exclusion
// under restarts and these faults, on any number of such nodes:
//
//	at 1s flush n1                   # delete all keys of a running node
//	at 1s for 2s midflush n1         # the same, at a random position in a coming request
//	at 1s for 2s promote n1 by 50ms  # fail over to a copy from 50ms ago; the old master serves for 2s
//	at 1s resync n1 by 50ms          # load such a copy into the same process
//	at 1s leap n1 by 3s              # step the node's clock forward; back steps it backward
//	at 0s for 2s late c2             # start a client after the others
//
// A connection can break at any position in a batch, and the client may receive
// some of the replies, with or without that of the probe.
//
// Random plans keep the overlap of two masters plus the longest TTL within MaxTTL.
// With Durable, they do not restart a node from an old snapshot. Unless Sentinel
// is set, they also do not restart a durable node that has loaded a stale copy.
// Clients can detect neither.
//
// A client cannot detect every forward step of a clock. The judge computes from
// the actual clocks whether the node gained more than 100ms, plus drift and
// delay, on any earlier reading by that client. On first contact, it computes
// whether the node's reported time was more than a second ahead. A lease is exempt
// from mutual exclusion only if its quorum needs a node whose step met neither
// condition.
//
// If nodes lose data, the order of fencing tokens is checked only if the quarantine,
// less the overlap, exceeds twice the largest clock error plus one second, and no
// undetectable step occurred on such a node.
//
// Every quarantine that a client reports must name a fault that occurred on that
// node, so delays, partitions and faults of clients must never cause one. Only a
// clock rate beyond Drift, on either side, may pass for a step. After the faults and
// one quarantine, every client must be able to acquire a free key.
//
// A running client may count the age of a marker that was written after its last
// reading of the previous one. Steps since then are exempt on the same terms.
// TestSwarmAbsence halts or cuts off a client while a majority loses its data, and
// counts the leases that a full quarantine would have prevented:
//
//	make soak SEEDS=200000 SWARM=Absence
//
// Only scripts, such as testdata/absent*.txt, have these faults:
//
//	at 1s failback n1       # the last replaced master returns with its keys and marker
//	at 1s for 2s swapdb n1  # swap the database for an empty one, and back
//	at 1s unused n1         # write a marker without a quarantine, like InitUnused
//	at 1s for 2s freeze c1  # pause a client and stop all of its clocks
//
// # Waiting
//
// [DrawFair] covers all four combinations of Fair and Fenced, and adds
// clients without Fair, rolling restarts under long shared leases, and Close during
// waits. Its summary counts the schedules of each combination, as in
// "config[fair+fenced] 250". To run only this workload:
//
//	make soak SEEDS=500000 SWARM=Fair
//
// Notifications travel like replies, so they are delayed, held by partitions and lost
// with their connection. Two faults affect only them:
//
//	at 1s for 2s nopublish n1  # deny PUBLISH and SUBSCRIBE
//	at 1s unsubscribe c1 n*    # close the subscribed connections
//
// The judge checks that a writer overlaps no other lease, that each reader's entry is
// on a quorum while its lease is valid, and that a semaphore has no more holders than
// slots. After the faults, every call without a deadline must succeed, and queues and
// reservations must be gone five seconds after the last attempt. Some runs then check,
// on healthy nodes, that waiters are served in order of arrival, that all slots are
// usable, or that Close ends all waits. These calls must leave nothing on the nodes.
//
// # Progress
//
// [DrawProgress] checks that callers get their turns, while the judge checks safety as
// usual. Each plan has one of three checks, and no other faults. To run only these:
//
//	make soak SEEDS=200000 SWARM=Progress
//
// Under overload, with Fair, some clients call in a loop. The others get more calls than
// they can serve, each with a deadline of two or three rounds of all clients. The calls
// are for a lock, a read-write lock, a semaphore or two keys. Once the first deadlines
// have passed, no client may have more than eight turns while another has none. Grants
// to one client that overlap count as one turn.
//
//	overload       # ends when each client has had "acts" turns
//	streams 1      # the first client gets a call about every "spacing"; regular spaces them evenly
//	deadline 1s    # for those calls; with cancels, their contexts report no deadline
//	hold 50ms      # how long each lease is held
//	firstreads     # the first client reads and the others write; also firstwrites, reads, semaphore
//	single 1       # with "keys 2", the last client locks only the second key, and the others both
//
// With a minority of nodes down, cut off or quarantined, clients contend for one key.
// As under overload, it may never lack a holder for longer than NodeTimeout, two backoffs
// of 250ms and 20 round trips. Beyond one such gap, a handover may take four round trips
// and 32ms on average.
//
//	minority       # ends after "acts" turns; the faults are ordinary lines
//
// A slow client, whose round trip exceeds its NodeTimeout, waits for a free key. Once its
// first attempt has been undone, at most a tenth of another client's tries may fail.
//
//	lag 60ms       # added to the first client's round trips; the second tries "acts" times
//
// # Jobs
//
// Every worker calls one job at each tick, and retries Once during outages. Runs can fail, or
// outlast their lease or their caller's deadline. To run only this workload:
//
//	make soak SEEDS=200000 SWARM=Jobs
//
//	once 2s        # call Once with this hold, for "acts" ticks; ensure calls Ensure with a period
//	notice 300ms   # set Config.Notice, and check that contexts are canceled that early
//
// No call may run the job within the hold of an earlier start. Ensure must also skip it if it
// waited for a recorded success, or if that began less than nine tenths of the period ago. A
// minority may lose data or have its clocks stepped. A run is exempt if some majority then has no
// intact copy of its record. After the faults, each tick must run exactly once. With Ensure, it
// must run as soon as it is due, and a waiter must take over from a run that fails or crashes.
//
// # BestEffort
//
// TestSwarmBestEffort runs the workloads of leases, callers, waiting and jobs with
// Config.BestEffort, which the script line "besteffort" sets. To run only this swarm:
//
//	make soak SEEDS=200000 SWARM=BestEffort
//
// No client may use a marker or quarantine a node. With keeping, no node loses data or
// fails over, and the judge checks mutual exclusion as usual.
//
// The other plans have the faults of DrawIncidents, so a handover token may work twice. Two leases may
// overlap, but only if a node has lost one of their keys or has failed over. A lease must end as soon as
// the replies to an extension rule out a majority, and may never outlast the TTLs that a majority has
// granted. Some runs end by flushing a majority under a renewed lease. Another client must get the key at
// once. The first lease must end at its next renewal or, if its client is cut off, when it expires.
//
// # Use from Go
//
// [Draw] generates a [Plan] from a seed, [Parse] reads one from a script, and
// [Run] executes it. If [Plan.Recorded] is set, the [Result] includes data for
// drawing a timeline: the keys on each node ([Kept]) and the result of each
// step ([Done]).
package sim

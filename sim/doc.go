// Package sim tests the real [redlock.Locker] on simulated nodes, networks and
// clocks. It injects faults and checks the results of calls against the actual
// state of every node.
//
// A seed determines the cluster, the workload and the faults. The same seed
// produces the same run, except in the rare cases where the Go scheduler orders
// goroutines of one process, as in calls with several keys.
//
//	go test ./sim                                                  # 1,500 seeds
//	go test ./sim -run TestSwarm -sim.seeds 50000 -sim.start 7000  # another range
//	make soak SEEDS=1000000                                        # on all CPUs
//
// When a seed fails, the test prints the command that reproduces it; add
// -sim.log to see every event. It also prints a minimized script that still
// fails. You can save the script to a file, edit it and run it:
//
//	go test ./sim -run TestScript -sim.script FILE -v
//
// # Scripts
//
// A script has one line per setting, fault or step. The testdata directory
// contains examples with their expected output, which -sim.update regenerates.
//
//	timely                      # assume clock rates within Drift; with keeping, check mutual exclusion
//	keeping                     # assume no undetected data loss; check that fencing tokens increase
//	callers                     # the workload of DrawCallers
//	zones                       # each client is near one node and far from the rest
//	nodes 5                     # also clients, keys, workers, acts; must precede lines that refer to them
//	unidentified 2              # n1 and n2 report no IDs or uptime; sets AllowUnidentified
//	ttl 1s                      # also maxttl, timeout, skew, near, far, delay
//	slow 0.1                    # a probability (see Weather); also lost, mute, twice
//	at 10ms c1 acquire stock    # also try, keep, extend, write, work, check, release (see Step)
//	at 100ms for 2s pause c1    # a fault and its target
//	at 150ms for 30ms cut c* n2 # partition all clients from node 2
//
// The table in kinds.go defines the kinds of faults. To add a kind, add an
// entry.
//
// # Workloads
//
// Each seed runs two workloads. The [Draw] workload checks leases. The
// [DrawCallers] workload adds zones, simultaneous callers, redelivered
// handovers and Close during work. It checks that a token is taken over at most
// once, that errors name causes that occurred, and that functions which return
// within their lease's validity never overlap. After the random faults, with up
// to a minority of nodes failing, it checks that a free key has a winner and
// that each other caller gets the correct error.
//
// IDs such as I1 in comments refer to the invariants in
// test/mutants/verdict.go, which classifies violations by their text.
//
// # Use from Go
//
// [Draw] generates a [Plan] from a seed, [Parse] reads one from a script, and
// [Run] executes it. If [Plan.Recorded] is set, the [Result] includes data for
// drawing a timeline: the keys on each node ([Kept]) and the result of each
// step ([Done]).
package sim

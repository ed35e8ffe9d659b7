// Package sim runs the real redlock.Locker on simulated nodes, links and clocks, lets
// faults happen to them, and checks the result against what every node really held at
// every moment.
//
// A seed decides everything: who takes part, what they do, and what goes wrong. The same
// seed gives the same run, except in the rare cases where the Go scheduler orders goroutines
// of one process, as in calls with several keys.
//
//	go test ./sim                                                  # 1500 seeds
//	go test ./sim -run TestSwarm -sim.seeds 50000 -sim.start 7000  # others
//	make soak SEEDS=1000000                                        # many, on all processors
//
// A seed that fails is printed with the command that runs it again; -sim.log adds every
// event. Below it stands a script: the shortest list of faults that still fails. Save it to a
// file, change it, and run it:
//
//	go test ./sim -run TestScript -sim.script FILE -v
//
// A script has a line for each setting, fault and step. testdata has more of them, each
// with what it should lead to; -sim.update writes that part anew.
//
//	timely                      # clocks run within Drift; checks that only one holds a key
//	keeping                     # nodes keep their keys; checks that fences rise
//	callers                     # the workload of DrawCallers
//	zones                       # each client is near one node and far from the rest
//	nodes 5                     # also clients, keys, workers, acts; before lines that name them
//	unidentified 2              # n1 and n2 report no IDs or uptime; sets AllowUnidentified
//	ttl 1s                      # also maxttl, timeout, skew, near, far, delay
//	slow 0.1                    # a share of requests; also lost, mute, twice
//	at 10ms c1 acquire stock    # also try, keep, extend, write, release
//	at 100ms for 2s pause c1    # a fault, and whom it befalls
//	at 150ms for 30ms cut c* n2 # between all clients and node 2
//
// There are two workloads, and each seed runs both. That of [Draw] checks leases. That of
// [DrawCallers] adds zones, simultaneous callers, redelivered hand-overs and Close during
// work. It checks that a token is taken over at most once, that errors name causes that
// occurred, and that functions which return within their lease's validity never overlap.
// After the random faults, with up to a minority of nodes failing, it checks that a free key
// has a winner and that each other caller gets the correct error.
//
// In Go, [Draw] makes a [Plan] from a seed, [Parse] from a script, and [Run] plays it. A new
// kind of fault is an entry in the table in kinds.go.
//
// For pictures, [Result] has who kept a key on which node ([Kept]) and what became of each
// step ([Done]), and the step "work FOR" takes its time without counting pauses.
package sim

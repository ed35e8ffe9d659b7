// Package failover tests package redlock on real Sentinel groups and Clusters, through
// redlock.FromClient, redlock.FromShards and URLs. Masters are killed, paused, partitioned
// from their peers and replaced on purpose, while clients contend for locks.
//
//	go test ./test/failover          # all scenarios
//	go test ./test/failover -short   # one failover, healthy shards, and checks without servers
//	go test ./test/failover -v       # also prints the duration of each outage
//
// TestShardsLockThroughFaults takes -node-timeout 15s to use the default of Redis.
// BenchmarkOutage measures the time without locks in each deployment.
//
// In the output, S is how long the old master accepted writes after the promotion.
// No setting limits S if the old master is paused. Tests whose names end in
// GivesTwoHolders show the limits that docs/safety.md lists.
//
// The tests mostly wait, so -parallel defaults to more than the number of CPUs.
// Servers older than Redis 6.2.7 run only the tests of their refusal and of BestEffort.
package failover

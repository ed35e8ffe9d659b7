// Package cluster tests the lock against real servers with injected faults. Five
// masters run as processes or containers, and clients run in child processes. A
// proxy between each client process and each master can cut, delay or drop traffic.
//
//	go test ./test/cluster                                   # all scenarios, plus random faults
//	go test ./test/cluster -run 'TestProcesses/two_masters'  # selected scenarios
//	go test ./test/cluster -run TestNemesis -timeout 50m -nemesis.for 30m -nemesis.backend processes -nemesis.seed 7
//
// The -short flag selects two scenarios: two masters are killed, on every backend,
// and a stale write is rejected, on processes.
//
// The container tests use the images in QUORUMLOCK_IMAGES, which "make test" sets,
// or else those that "make images" builds.
//
// Each client repeatedly locks one of twelve keys, appends to a list that checks
// fencing tokens, and releases the lock. After all faults are healed, the test
// checks the recorded history. It fails if two clients held a key at once, a
// fencing token repeated or decreased, an append was lost, or a key, goroutine or
// connection leaked. It also fails if an injected fault did not take effect.
//
// Each run logs a report, which -artifacts -outputdir DIR saves as a file.
// TestNemesis also logs its seed. The faults depend on timing as well as on
// -nemesis.seed, so a failure may take several runs to reproduce. Try package
// sim first, which is deterministic.
package cluster

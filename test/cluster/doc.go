// Package cluster tests the lock on real servers under real faults. Five masters run as
// processes or containers, clients are processes of their own, and a proxy between each
// two can cut, delay or swallow what they say.
//
//	go test ./test/cluster                                   # a table of faults, and some at random
//	go test ./test/cluster -run 'TestProcesses/two_masters'  # some rows of the table
//	go test ./test/cluster -run TestNemesis -timeout 50m -nemesis.for 30m -nemesis.backend processes -nemesis.seed 7
//
// With -short, the scenarios that kill masters run. The container tests use the images in
// QUORUMLOCK_IMAGES, which "make test" sets, or else those that "make images" builds.
//
// Clients lock one of twelve keys, append to a list that checks fences, and release. At the end
// all servers are well again, and the test fails if two held a key at once, a fence repeated or
// went back, the list lost an append, or a key, goroutine or connection was left. It also fails
// if a fault did not happen.
//
// Each run prints a report with its seed; -artifacts -outputdir DIR keeps it as a file. The same
// -nemesis.seed draws the same faults, but servers and clients are real, so that a failure may
// take several runs to come back. Package sim repeats exactly: try there first.
package cluster

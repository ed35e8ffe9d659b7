// Package markers tests the marker keys, Init and Audit of package redlock on real
// servers, through the public API. It has no code of its own.
//
//	go test ./test/servers/markers
//	REDIS_SERVER=/path/to/valkey-server go test ./test/servers/markers
//
// TestFaultLeavesOneHolder lists the faults that a client with the zero Config detects,
// and TestUndetectedFaultGivesTwoHolders those that it does not. Other tests cover the
// operating procedures, eviction, the two kinds of client on a Cluster of one member,
// faults at each position in a batch, and the commands that are sent.
//
// Most tests wait for a lease or a quarantine to end, so -parallel defaults to 40
// here. With -short, only the tests that wait briefly run.
package markers

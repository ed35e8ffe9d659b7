// Package markers tests Config.Strict, Init and Audit of package redlock on real
// servers, through the public API. It has no code of its own.
//
//	go test ./test/markers
//	REDIS_SERVER=/path/to/valkey-server go test ./test/markers
//
// The tests cover the faults that Strict detects and those that it does not, the
// operating procedures, faults at each position in a batch, and the commands that
// are sent. On a server that is too old for Strict, they check that it is refused
// and skip the rest.
//
// Most tests wait for a lease or a quarantine to end, so -parallel defaults to 40
// here. With -short, only the tests that wait briefly run.
package markers

// Package kubernetes tests docs/kubernetes.yaml, and the client settings that
// docs/servers.md gives for it, without a cluster. It runs the container's
// command and probe on a local server, and simulates pod replacement with
// in-memory nodes.
//
// The capacity test fills a fraction of the server's memory. To fill all of it
// and print the resident memory:
//
//	go test ./test/servers/kubernetes -run Capacity -v -capacity.divisor 1
package kubernetes

// Package services tests that package redlock and its audit are truthful about managed
// services and other servers. It has no code of its own.
//
//	go test ./test/servers/services
//
// No service is contacted. A proxy in front of a real server imitates what each one
// documents: its reply to INFO, the commands that it blocks, its limits on scripts, and how
// it routes them to shards. docs/servers.md lists the sources.
package services

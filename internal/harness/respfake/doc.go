// Package respfake provides an in-memory Redis server for tests that run in a
// [testing/synctest] bubble.
//
// A [Server] speaks RESP2 and RESP3 without sockets. To connect, pass the
// result of [Server.Dialer] to a Redis client. Reads and dials block durably,
// as synctest defines it, and all timing uses package time. Network delays and
// deadlines therefore use virtual time inside a bubble and real time outside
// one.
//
// Replies, error messages and key expiry match Redis; contract tests compare
// them with a real server. Only the commands needed for locking are
// implemented. The server does not run Lua: tests register a Go implementation
// of each script with [Server.Script]. Only the marker's is built in; see
// [Server.Provision].
//
// Like Redis, the server handles all connections in one event loop. Each
// request runs atomically, and requests on a connection run in order. The
// connection whose bytes arrived first is served first.
//
// Methods such as [Server.Hang], [Server.Lose] and [Server.Restart] inject
// faults at run time. Faults can be enabled independently. Bytes in flight
// behave as they would on a TCP connection to a stopped or killed process. In
// particular, bytes that a client has written reach the server even if the
// client then closes the connection.
package respfake

// Package redisreply interprets what a server sends to a client: the text of its errors, the
// size of its replies, and the failures of its TLS handshake.
package redisreply

// Package rediserr classifies the error replies of all supported Redis and Valkey versions, whatever
// the command. remedy.go suggests a remedy for them and for network and TLS errors: a fix that the
// user can apply. The package has no goroutines or mutexes. Start with [Of].
package rediserr

import (
	"errors"
	"strings"

	"github.com/quorumlock/quorumlock/internal/redisreply"
)

// An Error is an error reply from a node.
type Error string

// Error returns the text of the reply.
func (e Error) Error() string { return string(e) }

// RedisError does nothing. It marks Error as an error reply for go-redis (redis.Error).
func (Error) RedisError() {}

// errorReply is equivalent to redis.Error. It matches Error and the error replies of go-redis.
type errorReply interface {
	error
	RedisError()
}

// Is reports whether err is or wraps an error reply from a node.
func Is(err error) bool { return errors.As(err, new(errorReply)) }

// IsClusterDown reports whether err is or wraps the reply of a cluster member that serves no keys.
func IsClusterDown(err error) bool { return Is(err) && strings.Contains(err.Error(), "CLUSTERDOWN ") }

// A Kind says why a node rejected a command: its ACL, an unknown command or its current state.
type Kind uint8

const (
	Other   Kind = iota // not an error reply, or an error caused by the arguments
	Command             // the ACL denies the command
	Unknown             // the command was renamed, or a proxy does not support it
	Key                 // the ACL denies access to the key or channel
	State               // the node currently rejects the command for all users
)

// Of classifies the error returned by a command.
func Of(err error) Kind {
	if !Is(err) || err.Error() == "redis: nil" { // redis.Nil is a null reply
		return Other
	}
	text := redisreply.Reason(err.Error())
	switch code, _, _ := strings.Cut(text, " "); code {
	case "NOPERM":
		// Before Redis 7.2: "this user has no permissions to access one of the
		// keys used as arguments". Since 7.2: "No permissions to access a key".
		// The texts for channels differ only in that word.
		if strings.Contains(text, " to access ") {
			return Key
		}
		return Command
	case "ERR":
		if strings.Contains(strings.ToLower(text), "unknown command") || strings.Contains(strings.ToLower(text), "unknown subcommand") {
			return Unknown
		}
		return Other
	case "NOSCRIPT", "WRONGTYPE", "MOVED", "ASK", "CROSSSLOT":
		return Other // the command itself is allowed
	}
	return State
}

// RejectsCommand reports whether err means that the command is denied or unknown.
func RejectsCommand(err error) bool { return Of(err) == Command || Of(err) == Unknown }

// ErrNoTLS means that a server accepted the connection but did not complete the TLS handshake.
var ErrNoTLS = errors.New("no reply to the TLS handshake")

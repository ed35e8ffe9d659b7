// Package rediserr classifies the error replies of all supported Redis and Valkey
// versions, and suggests fixes. It does not depend on the command that was sent.
package rediserr

import (
	"errors"
	"strings"

	"github.com/quorumlock/quorumlock/internal/reason"
)

// Error is an error that a node has answered.
type Error string

func (e Error) Error() string { return string(e) }

// RedisError makes it a redis.Error.
func (Error) RedisError() {}

// answer is what such an error is, also one of go-redis: a redis.Error.
type answer interface {
	error
	RedisError()
}

// Is reports whether err came from the node as an answer to a command.
func Is(err error) bool { return errors.As(err, new(answer)) }

// Kind is what a node's error is about.
type Kind uint8

const (
	Other   Kind = iota // no error, or one about the arguments
	Command             // the user may not run it
	Unknown             // the node does not know it: it has been renamed, or a proxy leaves it out
	Key                 // the user may not touch the key
	State               // nobody may, at present
)

// Of reads an answer to a command that was tried.
func Of(err error) Kind {
	if !Is(err) || err.Error() == "redis: nil" { // redis.Nil, which is no error
		return Other
	}
	text := reason.Of(err.Error())
	switch code, _, _ := strings.Cut(text, " "); code {
	case "NOPERM":
		// "this user has no permissions to access one of the keys used as
		// arguments", from 7.2 on "No permissions to access a key".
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
		return Other // it would have run
	}
	return State
}

// ErrNoTLS reports that a server accepted the connection but did not complete
// the TLS handshake.
var ErrNoTLS = errors.New("no reply to the TLS handshake")

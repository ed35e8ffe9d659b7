package respfake

import (
	"fmt"
	"strings"
)

// Raised marks err as an uncaught error from redis.call. When a [Script]
// returns the marked error, the server adds the script location to the message,
// in the format of the Redis version that it imitates. Other errors returned by
// a Script are sent unchanged.
func Raised(err error) error { return raised{err} }

type raised struct{ error }

// A denial is the panic value that aborts a script when a write is rejected. It
// holds the error reply.
type denial string

// run calls fn and returns its reply, converting rejected writes and Raised
// errors to script errors.
func (x *call) run(fn Script, sha string, keys, argv []string) (reply any) {
	defer func() {
		if p := recover(); p != nil {
			why, ok := p.(denial)
			if !ok {
				panic(p)
			}
			reply = x.srv.scriptError(sha, string(why), true)
		}
	}()
	tx := x.tx()
	tx.denied = x.srv.writeRejection(x.now)
	reply = fn(tx, keys, argv)
	if err, ok := reply.(raised); ok {
		return x.srv.scriptError(sha, err.Error(), false)
	}
	return reply
}

// scriptError returns the reply for a script that failed with the error text on
// line 1. refused indicates that the script's command was rejected before it
// ran, in which case Redis before 7.0 includes the location twice.
func (s *Server) scriptError(sha, text string, refused bool) error {
	switch {
	case s.opt.Valkey != "":
		return failf("%s script: on @user_script:1.", text)
	case s.versionAtLeast(7, 0):
		return failf("%s script: %s, on @user_script:1.", text, sha)
	case refused:
		text = "@user_script: 1: -" + text
	}
	return failf("ERR Error running script (call to f_%s): @user_script:1: %s", sha, text)
}

// injectedError returns the reply for an error set by Server.Reply. For EVAL
// and EVALSHA, errors that reject writes are formatted as script errors,
// because Redis raises them only once the script is running.
func (x *call) injectedError(text string) error {
	code, _, _ := strings.Cut(text, " ")
	switch {
	case x.name != "eval" && x.name != "evalsha":
	case code == "READONLY", code == "OOM", code == "MISCONF", code == "NOREPLICAS":
		sha := strings.ToLower(x.args[0])
		if x.name == "eval" {
			sha = digest(x.args[0])
		}
		return x.srv.scriptError(sha, text, true)
	}
	return failure(fmt.Sprint(text))
}

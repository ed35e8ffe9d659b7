package respfake

import (
	"fmt"
	"strings"
)

// Raised is an error that redis.call raises in a script which does not catch it. Servers
// put words around it, each version its own; an error that a script returns stays as it is.
func Raised(err error) error { return raised{err} }

type raised struct{ error }

// denial is why a script may not write. It ends the script.
type denial string

// run runs a script.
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

// scriptError is the error of a script that has met this one in its first line. Before version
// 7.0 a command that is refused, rather than fails, adds a place of its own.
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

// injectedError is a command's answer that a test has chosen. What keeps a script from writing
// it meets only when it runs.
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

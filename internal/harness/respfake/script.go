package respfake

import (
	"crypto/sha1"
	"encoding/hex"
	"strings"
)

// A Script is the Go implementation of a Lua script. It may return an int,
// int64, string, bool, nil, a []any of these, or an error, whose message
// becomes the error reply. As in Lua, true is sent as 1 and false as nil. A
// Script must not call methods of the [Server].
type Script func(tx *Tx, keys, argv []string) any

// Script registers fn as the implementation of the script whose source is lua.
// EVALSHA fails with NOSCRIPT until a client loads the script with EVAL or
// SCRIPT LOAD. An unregistered script can be loaded, but running it fails, unless
// its first line is "-- dry run": such a script changes nothing and returns 0.
// Redlock's marker script is built in.
func (s *Server) Script(lua string, fn Script) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scripts[digest(lua)] = fn
}

func digest(lua string) string {
	sum := sha1.Sum([]byte(lua))
	return hex.EncodeToString(sum[:])
}

func eval(x *call) any {
	if strings.HasPrefix(x.args[0], "-- dry run\n") {
		x.srv.scripts[digest(x.args[0])] = func(*Tx, []string, []string) any { return 0 }
	}
	if strings.HasPrefix(x.args[0], markerHeading) {
		x.srv.scripts[digest(x.args[0])] = x.srv.swapMarker
	}
	return x.runScript(digest(x.args[0]), true)
}

func evalSHA(x *call) any {
	return x.runScript(strings.ToLower(x.args[0]), false)
}

func (x *call) runScript(sha string, load bool) any {
	n, err := parseInt(x.args[1])
	switch {
	case err != nil:
		return err
	case n > int64(len(x.args)-2):
		return failure("ERR Number of keys can't be greater than number of args")
	case n < 0:
		return failure("ERR Number of keys can't be negative")
	case !load && !x.srv.loaded[sha]:
		if x.srv.opt.Valkey != "" {
			return failure("NOSCRIPT No matching script.")
		}
		return failure("NOSCRIPT No matching script. Please use EVAL.")
	}
	fn := x.srv.scripts[sha]
	if fn == nil {
		return failf("ERR respfake: script %s has no Go implementation; register one with Server.Script", sha)
	}
	x.srv.loaded[sha] = true
	return x.run(fn, sha, x.args[2:2+n], x.args[2+n:])
}

func scriptLoad(x *call) any {
	sha := digest(x.args[0])
	x.srv.loaded[sha] = true
	return sha
}

func scriptExists(x *call) any {
	out := make([]any, len(x.args))
	for i, sha := range x.args {
		out[i] = 0
		if x.srv.loaded[strings.ToLower(sha)] {
			out[i] = 1
		}
	}
	return out
}

func scriptFlush(x *call) any {
	if len(x.args) > 0 && !x.srv.versionAtLeast(6, 2) {
		return x.srv.unknownSubcommand([]string{"SCRIPT", "FLUSH"})
	}
	if len(x.args) > 1 || len(x.args) == 1 && !x.syncOrAsync(x.args[0]) {
		return failure("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	}
	clear(x.srv.loaded)
	return statusOK
}

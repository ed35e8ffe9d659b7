package diagnosis

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/redlock/audit"
	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// scriptFix is the fix for a script that fails for an unknown reason.
const scriptFix = "allow the lock's Lua scripts and the commands in them, or use another server" + rediserr.SeeMoving

// fencingExclusion returns the exclusion for a node on which a fenced acquire fails, or nil.
func (a Answer) fencingExclusion() *exclusion {
	scripts := a.Facts.RefusedScripts
	if scripts["acquire"] == "" {
		return nil
	}
	fix := scriptFix
	if scripts["extend"] == "" && scripts["release"] == "" {
		fix = "unset Config.Fenced, or use a server whose scripts may call TIME" + rediserr.SeeMoving
	}
	return &exclusion{
		why: "cannot run the script that issues fencing tokens (" + scripts["acquire"] + ")",
		fix: cmp.Or(rediserr.Remedy(rediserr.Error(scripts["acquire"])), fix),
	}
}

// checkScripts adds findings for the scripts that failed in a dry run. If extend or release failed,
// it reports only those, because their failure explains the others.
func (r Rules) checkScripts(a Answer, add addFunc) {
	f := a.Facts
	var cannot []string
	if f.RefusedScripts["extend"] != "" {
		cannot = append(cannot, "renewed")
	}
	if f.RefusedScripts["release"] != "" {
		cannot = append(cannot, "released")
	}
	if reply := cmp.Or(f.RefusedScripts["extend"], f.RefusedScripts["release"]); reply != "" {
		add(audit.Problem, "cannot run the lock's scripts (%s), so locks cannot be %s: %s",
			reply, strings.Join(cannot, " or "), cmp.Or(rediserr.Remedy(rediserr.Error(reply)), scriptFix))
		return
	}
	if reply := f.RefusedScripts["swap"]; reply != "" {
		add(audit.Warning, "cannot run the script of Locker.TakeOver (%s): %s", reply, scriptFix)
	}
	queue, notify := f.RefusedScripts["queue"], f.RefusedScripts["notify"]
	switch {
	case queue != "":
		fix := "unset Config.Fair, or use another server" + rediserr.SeeMoving
		if strings.Contains(queue, "undeclared key") {
			fix = "start Dragonfly with --default_lua_flags=allow-undeclared-keys, or unset Config.Fair"
		}
		add(audit.Problem, "cannot keep the queues of Config.Fair (%s), so waiters are not served in order: %s", queue, fix)
	case notify != "" && !f.RefusedChannel && !slices.Contains(f.Refused, "publish"): // see checkFair
		add(audit.Warning, "cannot notify the waiters of Config.Fair (%s); order holds, but waiters poll: "+
			"allow PUBLISH in scripts, or use another server"+rediserr.SeeMoving, notify)
	}
}

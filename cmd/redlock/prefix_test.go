//go:build unix

package main

import (
	"testing"

	"github.com/quorumlock/quorumlock/internal/cli"
)

func TestExecReadsPrefixFromEnvironment(t *testing.T) {
	h := newHost(t, "lock:", "other:")
	h.env = append(h.env, cli.PrefixEnv+"=lock:")
	const run = "redlock exec "
	h.check(run+`a -- sh -c 'echo "[$REDLOCK_KEY $REDLOCK_PREFIX]"'`, 0, "[a lock:]")
	h.check(run+"b -- redlock locks -prefix ''", 0, "\nlock:b ")

	// A nested call inherits the variable, but not the flag.
	h.check(run+"c -- "+run+"c -- true", exitHeld, "held")
	h.check(run+"-prefix lock: d -- "+run+"d -- true", exitHeld, "held")
	h.check(run+"-prefix other: e -- "+run+"e -- true", 0, "")
	h.check(run+"f -- "+run+"f -prefix '' -- true", 0, "")
}

func TestExecWarnsOfPrefixOnStandardError(t *testing.T) {
	h := newHost(t, "lock:\r", "lock: ", "-strict")
	h.write("env", "export REDLOCK_PREFIX=lock:\r\n")
	h.check(". ./env; redlock exec k -- echo ran >out", 0, `redlock: warning: prefix "lock:\r" from REDLOCK_PREFIX ends with a carriage return`)
	if got := h.read("out"); got != "ran\n" {
		t.Errorf("got the output %q, want only the command's", got)
	}
	h.check("redlock exec -prefix 'lock: ' k -- redlock locks", 0, "\n'lock: k' ")
	h.check("redlock exec -prefix $P -strict k -- redlock locks", 0, "-strictk") // the value is kept
}

func TestExecWarnsOfCarriageReturnAndKeepsKey(t *testing.T) {
	h := newHost(t)
	h.check("redlock exec 'k\r' -- printenv REDLOCK_KEY >out", 0, `redlock: warning: key "k\r" ends with a carriage return`)
	if got := h.read("out"); got != "k\r\n" {
		t.Errorf("got the output %q, want only the unchanged key", got)
	}
}

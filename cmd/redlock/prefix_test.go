//go:build unix

package main

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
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

func TestExecRefusesDamagedPrefix(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	const advice = "; correcting the prefix renames the keys, so stop all clients first; to keep it, write -prefix=TEXT"
	for prefix, fault := range map[string]string{
		"lock:\r":     "ends with a carriage return, as from a file with CRLF line endings",
		`"lock:"`:     "includes its quotation marks, as from docker run --env-file",
		"'lock:'":     "includes its quotation marks, as from docker run --env-file",
		"lock: # all": "includes a comment, as from docker run --env-file",
		"lock: ":      "starts or ends with white space",
		"app\r:lock:": "contains a control or invisible character",
		"\ufefflock:": "contains a control or invisible character",
	} {
		h.write("prefix", prefix)
		const run = "redlock exec -E 0 -wait 0 k "
		h.check(`REDLOCK_PREFIX="$(cat prefix)" `+run+"-- true", cli.ExitUsage, "from REDLOCK_PREFIX "+fault+advice)
		h.check(run+`-prefix "$(cat prefix)" -- true`, cli.ExitUsage, "from -prefix "+fault+advice)
		h.check(run+`-prefix=p: -prefix "$(cat prefix)" -- true`, cli.ExitUsage, "from -prefix "+fault+advice)
	}
	for _, args := range []string{"-prefix $UNSET -v k", "k --prefix $UNSET --strict", "-prefix $UNSET -ttl 5s"} {
		h.check("redlock exec -wait 0 "+args+" -- true", cli.ExitUsage, "followed by a flag instead of its value"+advice)
	}
}

func TestExecUsesAttachedPrefixUnchanged(t *testing.T) {
	h := newHost(t, "lock:\r", `"lock:"`, "lock: ", "-v")
	h.env = append(h.env, cli.PrefixEnv+"=overridden:\r")
	const list = " k -- redlock locks -prefix '' -json -"
	h.check("redlock exec -prefix='lock:\r'"+list, 0, `"key": "lock:\rk"`)
	h.check(`redlock exec --prefix='"lock:"'`+list, 0, `"key": "\"lock:\"k"`)
	h.check("redlock exec -prefix='lock: '"+list, 0, `"key": "lock: k"`)
	h.check("redlock exec -prefix=-v"+list, 0, `"key": "-vk"`)

	h.check("redlock exec -prefix='lock:\r' job -- echo ran >out", 0, `redlock: warning: prefix "lock:\r" from -prefix ends with a carriage return`)
	if got := h.read("out"); got != "ran\n" {
		t.Errorf("got the output %q, want only the command's", got)
	}
}

func TestOtherCommandsAcceptDamagedPrefix(t *testing.T) {
	h := newHost(t, "lock:\r")
	h.env = append(h.env, cli.PrefixEnv+"=lock:\r")
	for i := range h.servers {
		redisproc.SetKey(t, h.client(i), "lock:\rk", "0b6a2b5e-58a1-4a0c-9d0c-6f3b3b1a2c4d", time.Hour)
	}
	h.check("redlock locks -json -", 0, `"key": "lock:\rk"`)
	h.check("redlock doctor -json - | cat", 0, `"prefix": "lock:\r"`) // the status depends on the nodes' latency
	h.check("redlock free -yes k", 0, "freed on 3 of 3")
}

func TestReportsQuoteOnlyFirstLineOfPrefix(t *testing.T) {
	h := newHost(t)
	h.env = append(h.env, cli.PrefixEnv+"=lock:\rPASSWORD=hunter2\r")
	h.check("{ redlock doctor; redlock init; } 2>&1 | grep -c hunter2 | sed s/^/leaks=/", 0, "leaks=0")
}

func TestExecRefusesKeyThatRepeatsPrefix(t *testing.T) {
	h := newHost(t, "lock:", "prod")
	h.env = append(h.env, cli.PrefixEnv+"=lock:")
	h.check("redlock exec -E 0 lock:report -- true", cli.ExitUsage, "the job's records stay under the old key")
	h.check("redlock exec -prefix lock: lock:report -- true", cli.ExitUsage, "to keep the key, write -prefix=TEXT")
	h.check("redlock exec -prefix prod products -- true", 0, `warning: key "products"`)
	const warning = `redlock: warning: key "lock:report" already starts with the prefix "lock:" from -prefix, so this locks "lock:lock:report"; ` +
		`if you copied the key from "redlock locks", stop the job on all hosts, then leave out the prefix`
	h.check("redlock exec report -- redlock exec -prefix=lock: lock:report -- printenv REDLOCK_KEY >out", 0, warning)
	if got := h.read("out"); got != "lock:report\n" {
		t.Errorf("got the output %q, want only the unchanged key", got)
	}
	h.check("redlock exec -prefix '' lock:other -- true", 0, "")
	h.check("redlock exec unlock:other -- true", 0, "")
}

//go:build unix

package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// fakes are the commands of a machine on which only $SOURCE provides a server or an image.
var fakes = map[string]string{
	"bash": `[ "$2" = "$SOURCE" ] || exit 1
case $4 in */) mkdir -p "$4bin"; printf '#!/bin/sh\necho from %s\n' "$2" >"$4bin/redis-server"; chmod +x "$4bin/redis-server";; esac`,
	"docker": `[ -z "$HUNG" ] || exec /bin/sleep 600; [ "$1" = info ] || [ "$1 $SOURCE" = "pull docker" ]`,
	"sleep":  `[ -n "$HUNG" ] || exec /bin/sleep "$1"`,
	"go":     `exit 1`,
	"make":   `case $2 in bad) STATUS=1 /bin/sh with -- tests ;; killed) kill -KILL $PPID ;; esac`,
	"tests": `echo "tests got [$*] [$QUORUMLOCK_IMAGES] [$(redis-server 2>/dev/null)]"
cat >"$GOTESTSUM_JSONFILE" <<'END'
{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:1: no wine: not in \"PATH\"\n"}
{"Action":"output","Package":"p","Test":"TestB","Output":"    a_test.go:2: a log\n"}
{"Action":"skip","Package":"p","Test":"TestA"}
{"Action":"fail","Package":"p","Test":"TestB","Elapsed":0}
END
exit ${STATUS:-0}`,
}

// fakeMachine returns a directory for PATH that has fakes and the system's basic tools, but no server.
func fakeMachine(t *testing.T) string {
	bin := t.TempDir()
	for name, script := range fakes {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name := range strings.FieldsSeq("awk cat chmod date grep mkdir mktemp nice rm sed sort tee tr uniq") {
		path, _ := exec.LookPath(name)
		if err := os.Symlink(path, filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	return bin
}

func TestWithObtainsOrNamesPrerequisites(t *testing.T) {
	bin, homes := fakeMachine(t), t.TempDir()
	for _, test := range []struct {
		home, env, args string // runs with the same home share a cache
		passes          bool
		want            string
	}{
		{"a", "SOURCE=host CI=true", "server image -- tests", true, "[quorumlock-test/redis:host] [from host]"},
		{"a", "CI=true", "server -- tests", true, "[from host]"},
		{"b", "SOURCE=docker CI=true", "server image -- tests", true, "[redis:8] [from docker]"},
		{"b", "REDIS_SERVER=misspelled", "server -- tests", false, "misspelled"},
		{"b", "STATUS=1", "server -- tests", false, `1 skipped: no wine: not in "PATH"`},
		{"c", "", "server -- tests", true, "PATH\"\nmissing a Redis server: install redis-server or valkey-server"},
		{"c", "CI=true", "server -- tests", false, "CI is true"},
		{"c", "CI=true", "image -- tests", false, "missing a Redis image"},
		{"c", "SOURCE=docker HUNG=yes", "server image -- tests", true, "valkey-server\nmissing Docker: its daemon has not replied for 30 s"},
		{"c", "CI=true QUORUMLOCK_IMAGES=mine", "images -- tests", true, "[mine]"},
		{"c", "", "valkey -- false", true, "missing valkey"},
		{"c", "CI=true", "redis-6.0 -- tests", false, "missing redis-6.0: it comes from Debian 11, whose support has ended"},
		{"c", "CI=true", "-- true", false, "missing tests: none ran"},
		{"c", "", "-- /bin/sh each bad good", false, " s)\n       p TestB\nok   make good"},
		{"c", "", "-- /bin/sh each -idle bad good", false, " s)\nFAIL make bad"},
		{"c", "", "-- /bin/sh each -idle killed good", false, "ok   make good"},
		{"c", "", "-- /bin/sh each -idle good good", true, "ok   make good"},
		{"c", "", "-- tests -race -v", true, "install a C compiler\ntests got [-v]"},
	} {
		cmd := exec.CommandContext(t.Context(), "sh", strings.Fields("with "+test.args)...)
		cmd.Env = append(strings.Fields(test.env), "PATH="+bin, "HOME="+filepath.Join(homes, test.home))
		out, err := cmd.CombinedOutput()
		if (err == nil) != test.passes || !strings.Contains(string(out), test.want) {
			t.Errorf("%+v: got %v:\n%s", test, err, out)
		}
	}
}

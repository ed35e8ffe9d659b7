package admin

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/cli/clitest"
)

func TestMain(m *testing.M) {
	os.Unsetenv(cli.NodesEnv) // never use the developer's nodes
	os.Exit(m.Run())
}

var prog = clitest.Program{Name: "prog", Main: execute}

// execute is a minimal program built on this package. It cannot start nodes.
func execute(args []string, c cli.Console) int {
	doctor := Doctor{Version: func() (string, any) { return "v1", nil }}
	commands := map[string]func([]string, cli.Console) (int, error){"doctor": doctor.Run, "init": Init, "locks": Locks, "free": Free}
	status, err := commands[args[0]](args[1:], c)
	if err != nil {
		fmt.Fprintln(c.Stderr, err)
		return cli.ExitUsage
	}
	return status
}

// patientNodes returns a list of urls with a dial timeout that allows for a busy
// machine. The default for a Locker, an audit and init is one second.
func patientNodes(urls ...string) string {
	const option = "?dial_timeout=1m"
	return strings.Join(urls, option+",") + option
}

func TestOutputUsesProgramName(t *testing.T) {
	for _, command := range []string{"doctor", "init", "locks", "free"} {
		if text := Help("prog", command); !strings.HasPrefix(text, "Usage: prog "+command) || strings.Contains(text, "bench") {
			t.Errorf("help for %s:\n%s", command, text)
		}
	}
	node := "unix://" + filepath.Join(t.TempDir(), "missing")
	prog.Check(t, cli.ExitUsage, `"prog locks"`, "free")
	prog.Check(t, cli.ExitFailure, "prog: too few nodes", "free", "-nodes", node, "k")
	prog.Check(t, cli.ExitProblems, "prog v1 doctor:", "doctor", "-nodes", node)
}

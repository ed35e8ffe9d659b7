package admin

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
)

func TestMain(m *testing.M) {
	os.Unsetenv(cli.NodesEnv) // never use the developer's nodes
	os.Unsetenv(cli.PrefixEnv)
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

// The timeouts are an hour, so only the interrupt can end a command.
func TestInterruptEndsWaitForReply(t *testing.T) {
	for _, line := range []string{"doctor -max-ttl 4h -ttl 4h -node-timeout 1h", "init", "locks", "free -yes k"} {
		t.Run(strings.Fields(line)[0], func(t *testing.T) {
			t.Parallel()
			mute, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			defer mute.Close()
			args := slices.Insert(strings.Fields(line), 1, "-nodes", "redis://"+mute.Addr().String()+"?dial_timeout=1h&read_timeout=1h")
			signals, status := make(chan os.Signal, 1), make(chan int, 1)
			go func() {
				status <- execute(args, cli.Console{Program: "prog", Stdout: io.Discard, Stderr: io.Discard, Signals: signals})
			}()
			mute.SetDeadline(time.Now().Add(time.Minute))
			conn, err := mute.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			signals <- os.Interrupt
			select {
			case got := <-status:
				if got != cli.ExitInterrupted {
					t.Errorf("status %d, want %d", got, cli.ExitInterrupted)
				}
			case <-time.After(time.Minute):
				t.Error("the command still waits for the node")
			}
		})
	}
}

// Command redlock runs a command under a quorumlock lock, and checks nodes and locks.
//
//	redlock exec -wait 30s backup -- ./backup.sh
//
// While the command runs, exec renews the lease. If that fails, the command gets SIGTERM and, at its time limit
// just before the lease expires, SIGKILL. A guardian, a second process, kills it if redlock dies or is paused.
//
// Run "redlock help" for the list of commands.
package main

import (
	"cmp"
	"embed"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/cmd/internal/admin"
	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

const programName = "redlock"

var program = cli.Program{
	Commands: map[string]cli.Command{
		"exec":    execCommand,
		"doctor":  admin.Doctor{Version: version}.Run,
		"init":    admin.Init,
		"locks":   admin.Locks,
		"free":    admin.Free,
		"version": versionCommand,
	},
	Topics: []string{"nodes", "running"},
	Help:   help,
}

// main runs a subcommand. A guardian process never gets here; see init in package child.
func main() {
	args := os.Args[1:]
	if len(args) == 0 || args[0] != "exec" {
		os.Exit(program.Run(args, cli.NewConsole(programName)))
	}
	// For exec, avoid NewConsole: it changes signal dispositions, which the command would inherit.
	logging.Disable()
	// Catch SIGPIPE, or a write to a closed stderr would kill this process after it has claimed the
	// tick, and no host would run the job. Do not ignore it, because the command would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	os.Exit(program.Run(args, cli.Console{Program: programName, Stdout: os.Stdout, Stderr: os.Stderr}))
}

//go:embed help
var helpFiles embed.FS

// help returns the help text for a command or topic, or "" if there is none.
func help(topic string) string {
	text, _ := helpFiles.ReadFile("help/" + topic + ".txt")
	return cmp.Or(string(text), admin.Help(programName, topic))
}

// releaseVersion is set by the linker in packaged binaries; see .goreleaser.yaml.
// It overrides the version that the go command records, which may be "(devel)".
var releaseVersion string

// version returns the program's version, and the "software" object of JSON reports.
func version() (string, any) {
	v := "unknown"
	if info, ok := debug.ReadBuildInfo(); ok {
		v = cmp.Or(info.Main.Version, v)
	}
	v = cmp.Or(releaseVersion, v)
	return v, map[string]string{"quorumlock": v, "go_redis": "v" + redis.Version()}
}

// versionCommand prints the versions of this program, go-redis and Go, for "redlock version".
func versionCommand(args []string, c cli.Console) (int, error) {
	if err := cli.ParseVersion(args, c); err != nil {
		return 0, err
	}
	v, _ := version()
	fmt.Fprintf(c.Stdout, "%s %s\ngo-redis v%s\n%s\n", programName, v, redis.Version(), runtime.Version())
	return cli.ExitOK, nil
}

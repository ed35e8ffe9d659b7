//go:build unix

package main

import (
	"testing"

	"github.com/quorumlock/quorumlock/internal/cli"
)

func TestExecRefusesHelpWithCommand(t *testing.T) {
	h := newHost(t)
	const onlyHelp = "only print the help"
	for args, want := range map[string]string{
		"exec -h locks job":    "belong in -nodes",
		"exec job -h=nodes":    "belong in -nodes",
		"-h locks exec job":    "belong in -nodes",
		"exec -h":              onlyHelp,
		"exec -h -v job":       onlyHelp,
		"exec -help job":       onlyHelp,
		"exec -E 0 job --help": onlyHelp,
		"--help exec job":      onlyHelp,
	} {
		h.check("redlock "+args+" -- echo ran >>out", cli.ExitUsage, want)
	}
	if got := h.read("out"); got != "" {
		t.Errorf("got the output %q, want none", got)
	}
}

func TestExecPrintsHelpWithoutCommand(t *testing.T) {
	h := newHost(t)
	for _, args := range []string{"-h", "--help", "-h locks", "job -help", "-h --"} {
		h.check("redlock exec "+args, 0, "Usage: redlock exec")
	}
	h.check(`redlock exec job -- printf '[%s]' -h --help`, 0, "[-h][--help]")
}

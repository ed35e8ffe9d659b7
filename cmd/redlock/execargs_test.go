//go:build unix

package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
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

// exec looks for the command before it connects, so ./missing keeps it from dialing these addresses.
func TestExecRefusesNodeAsKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	for _, args := range []string{
		"-nodes 10.0.0.1:6379 10.0.0.2:6379",
		"-nodes 10.0.0.1:6379 10.0.0.2:7000",
		"-nodes '[::1]:6379' '[::2]:7000'",
		"-nodes localhost:7101 localhost:7102",
		"-nodes localhost:7101 localhost:7201",
		"-nodes localhost:7101 LOCALHOST:7201",
		"-nodes redis-a:6379 redis-b:6379",
		"-nodes node1:7001 node2:7002",
		"-nodes redis://alpha beta:6379",
		"-nodes a:6379,b:6379 c:6379",
		"-nodes a:6379 b:6379,c:6379",
		"-nodes a:6379, b:6379",
		"-nodes a:6379 ,b:6379",
		"-nodes a:6379 'b:6379\r'",
		"-nodes=a:6379 b:6379",
		"--nodes a:6379 b:6379",
		"-E 0 --nodes=a:6379 b:6379 -v",
		"-nodes a:6379 -nodes b:7000 c:6379",
		"-nodes a:6379 b:6379 c:6379",
		"-nodes a:6379 b:6379 job",
		"-nodes redis://:hunter2@a redis://:hunter2@b",
		"-nodes a:6379 rediss://user:hunter2@b:7000/1",
		"-nodes a:6379 redis://:hunter2#@b",
		"-nodes unix:///missing/a unix:///missing/b",
		"-nodes 'redis+sentinel://a?master_name=m' b:26379",
		"-nodes a:6379 'redis+sentinel://b,c?master_name=m'",
		"-nodes 'redis+cluster://a:7000?shards=3' c:7000",
	} {
		s := h.start("redlock exec " + args + " -- ./missing")
		s.check(cli.ExitUsage, "separate the nodes with commas")
		if out := s.output.String(); strings.Contains(out, "hunter2") {
			t.Errorf("%s printed a password: %s", args, out)
		}
	}
}

func TestExecKeepsKeysNextToNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	const show = " -- printenv REDLOCK_KEY"
	for _, key := range []string{"stock:42", "redis:backup", "12:30", "example.com:443", "https://example.com/feed"} {
		h.check(`redlock exec -nodes "$REDLOCK_NODES" `+key+show, 0, key+"\n")
		h.check("redlock exec -nodes redis:6379,stock-db:6379, "+key+" -- ./missing", exitNotFound, "./missing")
	}
	for _, key := range []string{h.servers[0].Addr(), "redis://" + h.servers[0].Addr()} {
		h.check("redlock exec "+key+` -nodes "$REDLOCK_NODES"`+show, 0, key+"\n")
	}
}

func TestExecRefusesDamagedKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	h.write("env", "JOB=backup\r\n")
	h.check(". ./env; redlock exec $JOB -- true", cli.ExitUsage, `key "backup\r" contains a carriage return`)
	h.check(". ./env; redlock exec -E 0 $JOB:daily -- true", cli.ExitUsage, `key "backup\r..." contains a carriage return`)
	for _, key := range []string{"k ", "\tk", "k\n", "k\u00a0", "\ufeffk", "k\ufeff", `"k"`, "'k'", "“k”", `"k" # nightly`} {
		h.env = append(h.env, "JOB="+key)
		h.check(`redlock exec -E 0 "$JOB" -- true`, cli.ExitUsage, "stop all its clients, then correct it; to keep it, write -prefix=TEXT")
		h.check(`redlock exec -prefix= "$JOB" -- printenv REDLOCK_KEY`, 0, key+"\n")
		h.check(`redlock free -yes "$JOB"`, cli.ExitFailure, "not held")
	}
	for _, key := range []string{"my job #2", "❤️", "👩‍💻", "نامه\u200cها", `say "hi"`} {
		h.check(`echo "[$(redlock exec '`+key+`' -- true 2>&1)]"`, 0, "[]")
	}
}

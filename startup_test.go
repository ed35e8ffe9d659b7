package quorumlock_test

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"

	_ "github.com/quorumlock/quorumlock/httpguard"
	_ "github.com/quorumlock/quorumlock/idempotency/memstore"
	_ "github.com/quorumlock/quorumlock/idempotency/pgstore"
	_ "github.com/quorumlock/quorumlock/idempotency/redisstore"
	_ "github.com/quorumlock/quorumlock/redlock/jobs"
	_ "github.com/quorumlock/quorumlock/tracelog"
)

// The imports above reach every package that an application can initialize, except those for tests.
func TestPackagesAllocateLittleBeforeMain(t *testing.T) {
	const limit = 500_000
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^$")
	cmd.Env = append(cmd.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	total := 0
	for _, line := range regexp.MustCompile(`init github.com/quorumlock/.* (\d+) bytes`).FindAllSubmatch(out, -1) {
		t.Logf("%s", line[0])
		n, _ := strconv.Atoi(string(line[1]))
		total += n
	}
	if total == 0 || total >= limit {
		t.Errorf("the packages allocate %d bytes, want more than none and less than %d", total, limit)
	}
	t.Logf("%d bytes in all", total)
}

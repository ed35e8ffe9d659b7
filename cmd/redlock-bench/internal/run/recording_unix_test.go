//go:build unix

package run

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer/peertest"
	"github.com/quorumlock/quorumlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// limitFileSize imitates a full disk: until the test ends, no file can exceed 3 MiB.
func limitFileSize(t *testing.T) {
	var old syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &old); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 3 << 20, Max: old.Max}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Setrlimit(syscall.RLIMIT_FSIZE, &old) })
}

func TestFullDiskEndsTheRun(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	limitFileSize(t)
	s, text := testSession(t, "embedded:1", "-n", "1000000000", "-rate", "80000")
	locker := new(peertest.FakeLocker)
	s.open = func([]string, redlock.Config) (peer.Locker, error) { return locker, nil }
	r, err := s.run(t.Context())
	if !errors.Is(err, syscall.EFBIG) || r.status(err, false) != cli.ExitFailure {
		t.Errorf("error %v, exit status %d", err, r.status(err, false))
	}
	if strings.Contains(text.String(), "verdict") {
		t.Errorf("an incomplete history has a verdict:\n%s", text)
	}
	if locker.Held() != 0 {
		t.Errorf("%d locks are still held", locker.Held())
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 0 {
		t.Errorf("files %v, error %v", files, err)
	}
}

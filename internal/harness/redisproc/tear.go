package redisproc

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Tear removes the last n bytes of a killed server's append-only file,
// simulating a power failure that loses unsynced writes. Removing one byte is
// enough to lose the last command. The next Restart with [Keep] loads the rest,
// because servers accept a truncated file by default.
func (s *Server) Tear(n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.child.Running() {
		return errors.New("tear: server is still running")
	}
	path, err := newestLog(s.dir)
	if err != nil {
		return fmt.Errorf("tear: %w", err)
	}
	file, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("tear: %w", err)
	}
	if n < 0 || n > file.Size() {
		return fmt.Errorf("tear: cannot remove %d of %d bytes from %s", n, file.Size(), path)
	}
	return os.Truncate(path, file.Size()-n)
}

// newestLog returns the path of the latest append-only file in dir. Redis 7 and
// later create one per rewrite, such as appendonly.aof.7.incr.aof; older
// versions use a single file.
func newestLog(dir string) (string, error) {
	logs, err := filepath.Glob(filepath.Join(dir, "*", "*.incr.aof"))
	if err == nil && len(logs) == 0 {
		logs, err = filepath.Glob(filepath.Join(dir, "*.aof"))
	}
	if err != nil || len(logs) == 0 {
		return "", errors.Join(errors.New("no append-only file found"), err)
	}
	return slices.MaxFunc(logs, func(a, b string) int { return cmp.Compare(aofSequence(a), aofSequence(b)) }), nil
}

// aofSequence returns the sequence number in the name of an append-only file.
func aofSequence(path string) int {
	words := strings.Split(filepath.Base(path), ".")
	n, _ := strconv.Atoi(words[max(0, len(words)-3)])
	return n
}

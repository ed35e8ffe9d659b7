package released

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/random"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/released/past"
)

// Versions before format 3 know nothing about readers, but must not write beside one.
func TestReleasedWritersNeverOverlapReaders(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	forEachRelease(t, func(t *testing.T, release past.Release) {
		source := filepath.Join(past.Require(t, release), "writer")
		if err := os.CopyFS(source, os.DirFS("client")); err != nil {
			t.Fatal(err)
		}
		program, urls := build(t, source, "GOWORK=off"), startNodes(t, 3)
		room := &readingRoom{dir: t.TempDir()}
		writing, stop := context.WithCancel(t.Context())
		var readers, writers sync.WaitGroup
		for range 3 {
			locker, err := redlock.Dial(urls, redlock.Config{Fair: true, DurableNodes: true, TTL: 20 * time.Second, NodeTimeout: 5 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			readers.Go(func() {
				defer locker.Close(t.Context())
				for writing.Err() == nil && !t.Failed() {
					if err := locker.DoShared(t.Context(), "stock:42", room.visit); err != nil {
						t.Error(err)
						stop()
					}
					time.Sleep(random.N(30 * time.Millisecond)) // simulated work, which leaves gaps for writers that do not queue
				}
			})
		}
		for _, fenced := range []string{"false", "true"} {
			writers.Go(func() {
				cmd := exec.CommandContext(writing, program, append([]string{room.dir, "released", fenced, "100"}, urls...)...)
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%v: %s", err, out)
					stop()
				}
			})
		}
		writers.Wait()
		stop()
		readers.Wait()
		if room.turns < 3 {
			t.Errorf("readers followed a writer %d times, want interleaved leases", room.turns)
		}
	})
}

// A readingRoom occupies the critical section of the command in directory client
// while it has readers.
type readingRoom struct {
	dir string

	mu      sync.Mutex // guards the fields below
	readers int
	logSize int64
	turns   int // how often a reader found that the writers' log had grown
}

func (r *readingRoom) visit(context.Context, *redlock.Lease) error {
	inside := filepath.Join(r.dir, "inside")
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.readers == 0 {
		if err := os.Mkdir(inside, 0o755); err != nil {
			return err
		}
	}
	if log, err := os.Stat(filepath.Join(r.dir, "log")); err == nil && log.Size() > r.logSize {
		if r.logSize, err = logTurn(filepath.Join(r.dir, "log")); err != nil {
			return err
		}
		r.turns++
	}
	r.readers++
	r.mu.Unlock()
	time.Sleep(3 * time.Millisecond) // simulated work, which widens any overlap
	r.mu.Lock()
	r.readers--
	if r.readers > 0 {
		return nil
	}
	return os.Remove(inside)
}

// logTurn appends a line, for which the writers wait, to their log. It returns the
// log's new size.
func logTurn(name string) (int64, error) {
	log, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	if _, err := log.WriteString("reader 0\n"); err != nil {
		return 0, err
	}
	return log.Seek(0, io.SeekCurrent)
}

package cluster

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// A record incrementally reads the history file that clients append to. It is
// not safe for concurrent use.
type record struct {
	t      *testing.T
	file   *os.File
	rest   []byte // incomplete last line
	events []history.Event
	grants []time.Duration // acquisition times, approximately sorted
}

func newRecord(t *testing.T) *record {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "history.jsonl"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return &record{t: t, file: f}
}

// read loads and returns the events written since the previous call.
func (r *record) read() []history.Event {
	r.t.Helper()
	text, err := io.ReadAll(r.file)
	if err != nil {
		r.t.Fatal(err)
	}
	text = append(r.rest, text...)
	whole := bytes.LastIndexByte(text, '\n') + 1
	r.rest = bytes.Clone(text[whole:])
	fresh, err := history.Read(bytes.NewReader(text[:whole]))
	if err != nil {
		r.t.Fatal(err)
	}
	for _, e := range fresh {
		if e.Op == history.OpAcquire && e.Outcome == history.OK {
			r.grants = append(r.grants, e.At)
		}
	}
	r.events = append(r.events, fresh...)
	return fresh
}

// since returns the number of leases acquired after the given time.
func (r *record) since(at time.Duration) (n int) {
	r.read()
	// Events can be slightly out of order because a client reads the clock
	// before it writes to the file.
	const unordered = time.Second
	for i := len(r.grants) - 1; i >= 0 && r.grants[i] > at-unordered; i-- {
		if r.grants[i] > at {
			n++
		}
	}
	return n
}

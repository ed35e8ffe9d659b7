package fence

import (
	"fmt"
	"sync"
)

// A Gate protects one in-process resource by rejecting writes with stale
// fencing tokens. It stores only the highest token it has seen. Keep the same
// Gate for the lifetime of the resource, because a new Gate accepts any valid
// token.
//
// The zero value is ready to use. A Gate is safe for concurrent use and must
// not be copied.
type Gate struct {
	mu   sync.Mutex // guards last, and is held while a write runs
	last Token
}

// Do calls write and returns its error unchanged. If g has already seen a
// fencing token higher than t, Do instead returns an error wrapping [ErrStale]
// without calling write. Once Do has accepted t, it rejects all lower tokens,
// even if write fails or panics.
//
// Only one write runs at a time. Other calls block until it returns, even if
// their tokens are higher. The write function should be short and should
// include the reads it depends on. It must not call Do on the same Gate.
func (g *Gate) Do(t Token, write func() error) error {
	// Do takes a callback because the check and the write must be atomic.
	// Otherwise a holder with a higher token could write between them.
	if err := t.check(); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if stale(t, g.last) {
		return fmt.Errorf("%w: write with token %s, highest seen is %s", ErrStale, t, g.last)
	}
	g.last = t
	return write()
}

// stale reports whether a resource whose highest token is last must reject t.
// An equal token belongs to the same lease, which may write any number of
// times.
func stale(t, last Token) bool { return t < last }

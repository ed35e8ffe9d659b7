package guardtest

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
)

// memoryLock is an in-memory Locker with fault injection.
type memoryLock struct {
	*memoryState
	ttl time.Duration
}

type memoryState struct {
	Mu    sync.Mutex // guards held and fails
	Held  map[string]*memoryLease
	Fails error // if non-nil, returned by TryAcquire

	Released chan string   // if non-nil, receives each released key
	Hold     chan struct{} // if non-nil, Release blocks until it is closed
}

type memoryLease struct {
	lock  *memoryState
	key   string
	until time.Time
	Kept  bool
}

func NewMemoryLock() *memoryLock {
	return &memoryLock{memoryState: &memoryState{Held: map[string]*memoryLease{}}}
}

func (m *memoryLock) WithTTL(ttl time.Duration) (httpguard.Locker, error) {
	if ttl > time.Minute {
		return nil, fmt.Errorf("%w: ttl %v: want at most a minute", redlock.ErrInvalid, ttl)
	}
	return &memoryLock{m.memoryState, ttl}, nil
}

func (m *memoryLock) TryAcquire(ctx context.Context, key string) (httpguard.Lease, error) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if m.Fails != nil {
		return nil, m.Fails
	}
	if m.left(key) > 0 {
		return nil, fmt.Errorf("acquire %q: %w", key, redlock.ErrHeld)
	}
	lease := &memoryLease{lock: m.memoryState, key: key, until: time.Now().Add(m.ttl)}
	m.Held[key] = lease
	return lease, nil
}

func (m *memoryLock) Remaining(_ context.Context, key string) time.Duration {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	return m.left(key)
}

// left returns the remaining lease time for key. The caller must hold m.mu.
func (m *memoryState) left(key string) time.Duration {
	lease := m.Held[key]
	switch {
	case lease == nil:
		return 0
	case lease.Kept:
		return time.Until(lease.until.Add(time.Hour))
	}
	return time.Until(lease.until)
}

// Keys returns the held keys.
func (m *memoryState) Keys() (keys []string) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	for key := range m.Held {
		keys = append(keys, key)
	}
	return keys
}

func (l *memoryLease) KeepAlive() {
	l.lock.Mu.Lock()
	defer l.lock.Mu.Unlock()
	l.Kept = true
}

func (l *memoryLease) Release(ctx context.Context) error {
	if l.lock.Hold != nil {
		<-l.lock.Hold
	}
	l.lock.Mu.Lock()
	if l.lock.Held[l.key] == l {
		delete(l.lock.Held, l.key)
	}
	l.lock.Mu.Unlock()
	if l.lock.Released != nil {
		l.lock.Released <- l.key
	}
	return ctx.Err()
}

// NewMemoryNodes returns three in-memory nodes.
func NewMemoryNodes() []*nodetest.Node {
	return []*nodetest.Node{nodetest.New("n1"), nodetest.New("n2"), nodetest.New("n3")}
}

// LockerOn returns a Locker for nodes that is closed when the test ends.
func LockerOn(t *testing.T, nodes []*nodetest.Node, trace *redlock.Trace) *redlock.Locker {
	t.Helper()
	var all []redlock.Node
	for _, n := range nodes {
		all = append(all, n)
	}
	locker, err := redlock.New(all, redlock.Config{Clock: clock.NewSkewed(1), Trace: trace})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := locker.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return locker
}

// LockedKey returns the key that SubmitOnce locks for r.
func LockedKey(t *testing.T, r *http.Request) string {
	t.Helper()
	lock := NewMemoryLock()
	var keys []string
	a := Record(SubmitOnceOn(t, lock, httpguard.SubmitConfig{}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		keys = lock.Keys()
	})), r)
	if len(keys) != 1 {
		t.Fatalf("locked %q, want one key; response: %d %s", keys, a.Status, a.Body)
	}
	return keys[0]
}

// Decisions counts SubmitOnce decisions by kind.
type Decisions [httpguard.Abandoned + 1]atomic.Int64

func (d *Decisions) Count(_ *http.Request, decision httpguard.Decision, _ error) { d[decision].Add(1) }

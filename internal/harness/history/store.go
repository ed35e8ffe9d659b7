package history

import (
	"slices"
	"sync"

	"github.com/quorumlock/quorumlock/fence"
)

// An Entry is an element written to a fenced store.
type Entry struct {
	Key     string      // lock key, which also names the list
	Fence   fence.Token // fencing token of the write
	Element string      // appended value
}

// A Store is a fenced resource for tests, with one append-only list per key. A
// list rejects writes whose fencing token is below the largest it has accepted.
// The zero Store is empty and ready to use. A Store is safe for concurrent use.
type Store struct {
	mu    sync.Mutex // guards gates and log
	gates map[string]*fence.Gate
	log   []Entry
}

// Append adds element to the list for key. If the list has accepted a fencing
// token larger than f, Append changes nothing and returns an error that wraps
// [fence.ErrStale]. It also returns an error if f is invalid.
func (s *Store) Append(key string, f fence.Token, element string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	gate := s.gates[key]
	if gate == nil {
		if s.gates == nil {
			s.gates = make(map[string]*fence.Gate)
		}
		gate = new(fence.Gate)
		s.gates[key] = gate
	}
	return gate.Do(f, func() error {
		s.log = append(s.log, Entry{key, f, element})
		return nil
	})
}

// Log returns a copy of the entries for all keys, in the order in which they
// were accepted.
func (s *Store) Log() []Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.log)
}

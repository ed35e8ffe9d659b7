package journal

import (
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

// storePartSize is the number of appends that a Store checks at a time. It is small,
// because writers wait for the check.
const storePartSize = 128

// A Store is a fenced store: it keeps a list per key, and rejects appends with stale fencing tokens. To
// save memory, it checks its log in parts as it grows. Each part has its own [history.Store], in which
// a key's list starts with the last append that the key accepted earlier. That append has the largest
// fencing token, so it alone decides whether later tokens are stale or reused.
//
// A Store is safe for concurrent use.
type Store struct {
	mu   sync.Mutex                // guards the fields below
	last map[string]history.Append // each key's last accepted append, kept until a later part starts from it

	store   *history.Store   // accepts or rejects the current part's appends by fencing token, and logs those accepted
	appends []history.Append // the current part's appends, accepted or not

	accepted  int                 // number of appends accepted in all parts
	misplaced []history.Misplaced // the lost, duplicated or reordered writes found in the parts checked so far
}

// NewStore returns an empty Store.
func NewStore() *Store {
	return &Store{last: make(map[string]history.Append), store: new(history.Store)}
}

// Append attempts the write a, whose element must be unique. It records the outcome, and
// calls now for the time at which the write returned.
func (s *Store) Append(a history.Append, now func() time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.last[a.Key]; ok {
		delete(s.last, a.Key)
		s.store.Append(last.Key, last.Fence, last.Element) // the list is empty, so it accepts
		s.appends = append(s.appends, last)
	}
	if err := s.store.Append(a.Key, a.Fence, a.Element); err != nil {
		a.Outcome = history.Fail
	} else {
		a.Outcome = history.OK
		s.accepted++
	}
	a.Returned = now()
	s.appends = append(s.appends, a)
	if len(s.appends) >= storePartSize {
		s.endPart()
	}
}

// endPart checks the current part and starts a new one. s.mu must be held.
func (s *Store) endPart() {
	v := history.Run{Appends: s.appends, Log: s.store.Log()}.Judge()
	s.misplaced = append(s.misplaced, v.Misplaced...)
	for _, a := range s.appends {
		if a.Outcome == history.OK {
			s.last[a.Key] = a
		}
	}
	s.store = new(history.Store)
	s.appends = s.appends[:0]
}

// Judge returns the number of accepted writes and the violations among them.
func (s *Store) Judge() (accepted int, misplaced []history.Misplaced) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endPart()
	return s.accepted, s.misplaced
}

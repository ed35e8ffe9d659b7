package turn

import (
	"container/list"
	"context"
	"sync"
)

// Lines keeps goroutines that wait for a value of type V in FIFO lines, one for each key.
// A server goroutine produces the values of a line for as long as it has waiters, so the
// work that was begun for one that gives up benefits the next.
//
// The zero Lines is empty. It is safe for concurrent use.
type Lines[K comparable, V any] struct {
	mu    sync.Mutex     // guards lines and their waiters
	lines map[K]*Line[V] // the lines that have waiters
}

// A Line is the local queue of one key in [Lines]. Once it is empty, it has ended and stays empty.
type Line[V any] struct {
	mu      *sync.Mutex   // Lines.mu; guards waiting and reason
	waiting list.List     // one chan V of capacity 1 per waiter
	reason  V             // why the server has no value yet; set by Explain
	end     func()        // removes the line from its Lines and cancels its server
	served  chan struct{} // closed when the server has returned
}

// A Server produces the values that a line's waiters want, such as semaphore slots, and delivers them
// with [Line.Serve]. It runs until ctx is done, which happens when the line has no waiters left.
type Server[V any] func(ctx context.Context, line *Line[V])

// Wait waits in key's line for a value. If there is no line, Wait creates one and calls start with a
// function that runs serve. start must run that function in a new goroutine.
//
// If ctx is done or stop is closed first, Wait calls giveUp with the latest value passed to
// [Line.Explain], while the server is still running. It returns giveUp's result, unless a value has
// arrived meanwhile. If the caller was the last waiter, served is closed when the server has returned.
// Otherwise served is nil.
func (s *Lines[K, V]) Wait(ctx context.Context, stop <-chan struct{}, key K, start func(func() error), serve Server[V], giveUp func(V) V) (v V, served <-chan struct{}) {
	value := make(chan V, 1)
	s.mu.Lock()
	line := s.lines[key]
	if line == nil {
		line = s.newLine(key, start, serve)
	}
	me := line.waiting.PushBack(value)
	s.mu.Unlock()
	select {
	case v := <-value:
		return v, nil
	case <-ctx.Done():
	case <-stop:
	}
	s.mu.Lock()
	v = line.reason
	s.mu.Unlock()
	v = giveUp(v)
	s.mu.Lock()
	if len(value) > 0 {
		s.mu.Unlock()
		return <-value, nil
	}
	last := line.remove(me)
	s.mu.Unlock()
	if last {
		return v, line.served
	}
	return v, nil
}

// newLine starts the line of key. s.mu must be held.
func (s *Lines[K, V]) newLine(key K, start func(func() error), serve Server[V]) *Line[V] {
	ctx, cancel := context.WithCancel(context.Background())
	line := &Line[V]{mu: &s.mu, served: make(chan struct{}), end: func() { delete(s.lines, key); cancel() }}
	if s.lines == nil {
		s.lines = make(map[K]*Line[V])
	}
	s.lines[key] = line
	start(func() error {
		defer close(line.served)
		serve(ctx, line)
		return nil
	})
	return line
}

// remove removes a waiter, and reports whether that has ended the line. l.mu must be held.
func (l *Line[V]) remove(waiter *list.Element) (ended bool) {
	l.waiting.Remove(waiter)
	ended = l.waiting.Len() == 0
	if ended {
		l.end()
	}
	return ended
}

// Len returns the number of waiters.
func (l *Line[V]) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.waiting.Len()
}

// Explain records v as the reason why the server has no value yet, for waiters that give up.
func (l *Line[V]) Explain(v V) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reason = v
}

// Serve gives v to the first waiter, provided that at least keep others remain, and
// reports whether it did.
func (l *Line[V]) Serve(v V, keep int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting.Len() <= keep {
		return false
	}
	first := l.waiting.Front()
	first.Value.(chan V) <- v
	l.remove(first)
	return true
}

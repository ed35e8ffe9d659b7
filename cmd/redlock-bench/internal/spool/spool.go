// Package spool stores and sorts more records than fit in memory. It writes them to a temporary
// file in chunks of a fixed size, sorts each chunk, and merges the chunks while reading.
package spool

import (
	"iter"
	"slices"
)

// A Spool collects records and yields them in order. It keeps one chunk of records in
// memory, and moves them to a temporary file if there are more. T must not contain
// pointers, because records are stored as raw bytes.
//
// After an error, a Spool drops new records and yields no more; see Err. It is not safe
// for concurrent use.
type Spool[T any] struct {
	compare func(a, b T) int // defines the order in which Sorted yields records
	chunk   []T              // the records that are not in the file
	file    tempFile[T]      // holds the chunks that were moved out of memory
	stored  int64            // number of records in the file
	sorted  bool             // whether each chunk is sorted; Add clears it
	err     error            // the first failure of the file; see Err
}

// New returns an empty Spool that keeps chunkSize records in memory and orders records
// with compare. If the file cannot be written, the Spool keeps all records in memory, and
// passes the cause to warn, which may be nil. The caller must close the Spool.
func New[T any](chunkSize int, compare func(a, b T) int, warn func(error)) *Spool[T] {
	return &Spool[T]{compare: compare, chunk: make([]T, 0, chunkSize), file: tempFile[T]{warn: warn}}
}

// Add appends a record. It leaves sorting to Sorted, so that it takes little CPU time.
func (s *Spool[T]) Add(record T) {
	if len(s.chunk) == cap(s.chunk) {
		s.flush()
	}
	s.chunk = append(s.chunk, record)
	s.sorted = false
}

// flush moves the records in memory to the end of the file.
func (s *Spool[T]) flush() {
	if s.err == nil {
		s.err = s.file.write(s.chunk, s.stored)
	}
	s.stored += int64(len(s.chunk))
	s.chunk = s.chunk[:0]
}

// Sorted yields all records in order. The loop must not use the Spool, and the caller
// must check Err afterward.
func (s *Spool[T]) Sorted() iter.Seq[T] {
	return func(yield func(T) bool) {
		if !s.sorted {
			s.sortChunks()
		}
		if s.stored == 0 {
			slices.Values(s.chunk)(yield)
		} else if s.err == nil {
			s.err = s.merge(yield)
		}
	}
}

// sortChunks sorts each chunk in place. If there is a file, it moves all records there.
func (s *Spool[T]) sortChunks() {
	s.sorted = true
	if s.stored == 0 {
		slices.SortFunc(s.chunk, s.compare)
		return
	}
	s.flush()
	for start, end := range s.storedChunks {
		if s.err != nil {
			return
		}
		s.err = s.sortChunk(start, end)
	}
}

// sortChunk sorts the file's records in [start, end), with s.chunk as its buffer.
func (s *Spool[T]) sortChunk(start, end int64) error {
	records := s.chunk[:end-start]
	if err := s.file.read(records, start); err != nil {
		return err
	}
	slices.SortFunc(records, s.compare)
	return s.file.write(records, start)
}

// storedChunks yields the range of record indexes of each chunk in the file.
func (s *Spool[T]) storedChunks(yield func(start, end int64) bool) {
	size := int64(cap(s.chunk))
	for start := int64(0); start < s.stored; start += size {
		if !yield(start, min(start+size, s.stored)) {
			return
		}
	}
}

// Err returns the first error from reading the file.
func (s *Spool[T]) Err() error { return s.err }

// Close deletes the file, if there is one.
func (s *Spool[T]) Close() { s.file.close() }

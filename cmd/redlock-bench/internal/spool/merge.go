package spool

import "container/heap"

// readAhead is the number of records that a merge buffers for each chunk.
const readAhead = 64

// A cursor reads one sorted chunk of the file, a few records at a time, while the chunks are merged.
type cursor[T any] struct {
	buffer    [readAhead]T // the records that were read from the file last
	unread    []T          // the part of buffer that has not been yielded yet
	next, end int64        // the chunk's records at file indexes [next, end) are not buffered yet
}

// fill reads the next records. It leaves c.unread empty at the end of the chunk.
func (c *cursor[T]) fill(file *tempFile[T]) error {
	start := c.next
	c.next = min(start+readAhead, c.end)
	c.unread = c.buffer[:c.next-start]
	return file.read(c.unread, start)
}

// merge yields the records of the file in order. Each chunk must be sorted.
func (s *Spool[T]) merge(yield func(T) bool) error {
	h := &cursorHeap[T]{compare: s.compare}
	for start, end := range s.storedChunks {
		c := &cursor[T]{next: start, end: end}
		if err := c.fill(&s.file); err != nil {
			return err
		}
		heap.Push(h, c)
	}
	for h.Len() > 0 {
		c := h.cursors[0]
		if !yield(c.unread[0]) {
			return nil
		}
		c.unread = c.unread[1:]
		if len(c.unread) == 0 {
			if err := c.fill(&s.file); err != nil {
				return err
			}
		}
		if len(c.unread) == 0 {
			heap.Pop(h)
		} else {
			heap.Fix(h, 0)
		}
	}
	return nil
}

// A cursorHeap orders cursors by their next record. It implements heap.Interface.
type cursorHeap[T any] struct {
	cursors []*cursor[T]     // one for each chunk that has records left, in heap order
	compare func(a, b T) int // the Spool's order of records
}

func (h *cursorHeap[T]) Len() int      { return len(h.cursors) }
func (h *cursorHeap[T]) Swap(i, j int) { h.cursors[i], h.cursors[j] = h.cursors[j], h.cursors[i] }
func (h *cursorHeap[T]) Push(c any)    { h.cursors = append(h.cursors, c.(*cursor[T])) }

func (h *cursorHeap[T]) Less(i, j int) bool {
	return h.compare(h.cursors[i].unread[0], h.cursors[j].unread[0]) < 0
}

func (h *cursorHeap[T]) Pop() any {
	last := h.cursors[h.Len()-1]
	h.cursors = h.cursors[:h.Len()-1]
	return last
}

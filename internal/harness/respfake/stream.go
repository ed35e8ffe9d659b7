package respfake

import "time"

// A stream is a one-way byte stream with delayed delivery. Data arrives in
// order whatever its delay, because only the first piece can be read. The zero
// value is an open, empty stream.
type stream struct {
	pieces []piece
}

type piece struct {
	at   time.Time // arrival time
	data []byte
	end  error // if non-nil, the stream ends with this error
}

// send schedules data to arrive at the given time, but not before data sent
// earlier. The stream takes ownership of data.
func (s *stream) send(at time.Time, data []byte) {
	s.pieces = append(s.pieces, piece{at: at, data: data})
}

// finish ends the stream. The reader gets err after all data sent so far.
func (s *stream) finish(at time.Time, err error) {
	s.pieces = append(s.pieces, piece{at: at, end: err})
}

// read moves bytes that have arrived by now into b. It returns 0, nil if there
// are none. It returns the error passed to finish only after all preceding
// bytes have been read.
func (s *stream) read(now time.Time, b []byte) (int, error) {
	n := 0
	for len(s.pieces) > 0 && n < len(b) {
		head := &s.pieces[0]
		if head.at.After(now) {
			break
		}
		if head.end != nil {
			if n > 0 {
				break
			}
			return 0, head.end
		}
		k := copy(b[n:], head.data)
		n += k
		head.data = head.data[k:]
		if len(head.data) == 0 {
			s.pieces = s.pieces[1:]
		}
	}
	return n, nil
}

// next returns the arrival time of the next unread byte or of the end of the
// stream. It reports false if nothing is queued.
func (s *stream) next() (at time.Time, ok bool) {
	if len(s.pieces) == 0 {
		return time.Time{}, false
	}
	return s.pieces[0].at, true
}

// readable reports whether unread bytes have arrived by now.
func (s *stream) readable(now time.Time) bool {
	return len(s.pieces) > 0 && s.pieces[0].end == nil && !s.pieces[0].at.After(now)
}

// discard drops all unread data, including data in flight.
func (s *stream) discard() {
	s.pieces = nil
}

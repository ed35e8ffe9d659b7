package fingerprint

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode/utf8"
)

// A reader parses JSON and writes its canonical form.
type reader struct {
	in        []byte
	limit     int                 // maximum nesting depth
	normalize func([]byte) []byte // Config.Normalize; nil until the input is known to be valid

	// State of the current pass.
	pass  pass
	out   output
	at    int // offset of the next unread byte
	depth int // current nesting depth

	// Results of measuring.
	invalid     error // the first error other than a duplicate name
	objects     int   // number of objects with several members
	scratchSize int   // longest unescaped length of a string with escapes
	renamedSize int   // final length of renamed

	// Results of indexing.
	unsorted []unsortedObject // ordered by start once indexing is complete
	renamed  []byte           // names that normalize changed, each after its offset in the input

	scratch []byte // holds an unescaped string for normalize
}

// document makes one pass over the whole input, writing to out.
func (r *reader) document(p pass, out output) error {
	r.pass = p
	r.out = out
	r.at = 0
	r.depth = 0
	if err := r.skipBOM(); err != nil {
		return err
	}
	if err := r.value(); err != nil {
		return err
	}
	r.next() // white space may follow the value
	if r.at < len(r.in) {
		return r.unexpected("want end of input after the top-level value")
	}
	return nil
}

// skipBOM skips the UTF-8 byte order mark that some editors and .NET emit. It
// rejects a UTF-16 mark explicitly, because a generic syntax error would be
// confusing.
func (r *reader) skipBOM() error {
	switch {
	case bytes.HasPrefix(r.in, []byte("\xEF\xBB\xBF")):
		r.at = 3
	case bytes.HasPrefix(r.in, []byte("\xFF\xFE")), bytes.HasPrefix(r.in, []byte("\xFE\xFF")):
		return r.reject(0, ErrSyntax, "want UTF-8, got UTF-16")
	}
	return nil
}

// peek returns the next byte without consuming it. At the end of the input it
// returns 0, a byte that is never valid in JSON.
func (r *reader) peek() byte {
	if r.at < len(r.in) {
		return r.in[r.at]
	}
	return 0
}

// next skips white space and returns the next byte without consuming it.
func (r *reader) next() byte {
	for {
		switch c := r.peek(); c {
		case ' ', '\t', '\n', '\r':
			r.at++
		default:
			return c
		}
	}
}

// value reads a value and writes its canonical form.
func (r *reader) value() error {
	switch c := r.next(); c {
	case '{':
		return r.object()
	case '[':
		return r.array()
	case '"':
		_, _, err := r.text()
		return err
	case 't':
		return r.literal("true")
	case 'f':
		return r.literal("false")
	case 'n':
		return r.literal("null")
	default:
		if c == '-' || isDigit(c) {
			return r.number()
		}
		return r.unexpected("want a value")
	}
}

func (r *reader) literal(word string) error {
	for i := range len(word) {
		if r.peek() != word[i] {
			return r.unexpected("want " + word)
		}
		r.at++
	}
	r.out.writeString(word)
	return nil
}

func (r *reader) array() error {
	if err := r.open(); err != nil {
		return err
	}
	r.out.writeByte('[')
	if r.next() == ']' {
		r.close(']')
		return nil
	}
	for {
		if err := r.value(); err != nil {
			return err
		}
		switch r.next() {
		case ',':
			r.at++
			r.out.writeByte(',')
		case ']':
			r.close(']')
			return nil
		default:
			return r.unexpected("want , or ] after an element")
		}
	}
}

// open consumes an opening bracket or brace and enforces the depth limit.
func (r *reader) open() error {
	if r.depth == r.limit {
		return r.reject(r.at, ErrTooDeep, fmt.Sprintf("want at most %d levels", r.limit))
	}
	r.depth++
	r.at++
	return nil
}

// close consumes and writes the closing bracket or brace c.
func (r *reader) close(c byte) {
	r.depth--
	r.at++
	r.out.writeByte(c)
}

func (r *reader) reject(at int, err error, want string) error {
	if r.invalid != nil {
		return r.invalid // an earlier pass stopped at the same place
	}
	return &InputError{at, err, want}
}

// unexpected returns a syntax error that describes the character at the current
// offset.
func (r *reader) unexpected(want string) error {
	if r.invalid != nil {
		return r.invalid
	}
	got := "end of input"
	if r.at < len(r.in) {
		got = "invalid UTF-8"
		if c, n := utf8.DecodeRune(r.in[r.at:]); c != utf8.RuneError || n > 1 {
			got = strconv.QuoteRune(c)
		}
	}
	return r.reject(r.at, ErrSyntax, want+", got "+got)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

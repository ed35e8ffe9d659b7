package fingerprint

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode/utf8"
)

// Limits restricts the size and nesting depth of JSON input. The zero value
// selects the defaults.
type Limits struct {
	Bytes int // maximum input length; 0 means 1 MiB
	Depth int // maximum nesting depth of objects and arrays, at most 1,000; 0 means 64
}

// maxDepth bounds stack use and CPU time. Sorting an object copies its
// contents, so a nested value may be copied once per level.
const maxDepth = 1000

// Validate returns an error if a field of l is out of range. The message starts
// with the field's name and gives its valid range.
func (l Limits) Validate() error {
	l = l.withDefaults()
	if l.Bytes < 0 {
		return fmt.Errorf("Limits.Bytes is %d: want a positive size, such as 1048576", l.Bytes)
	}
	if l.Depth < 0 || l.Depth > maxDepth {
		return fmt.Errorf("Limits.Depth is %d: want a depth from 1 to %d, such as 64", l.Depth, maxDepth)
	}
	return nil
}

func (l Limits) withDefaults() Limits {
	if l.Bytes == 0 {
		l.Bytes = 1 << 20
	}
	if l.Depth == 0 {
		l.Depth = 64
	}
	return l
}

// Canonical appends the canonical form of a JSON document to dst and returns
// the extended slice. The dst and json slices must not overlap. Two documents
// have the same canonical form if and only if their values are equal: objects
// have the same members, arrays have the same elements in the same order,
// strings have the same code points, and numbers have the same decimal value.
//
// The canonical form is JSON with no white space, minimal string escapes, and
// object members sorted by the UTF-16 code units of their names. A number uses
// plain notation if it is zero or its magnitude is in [1e-6, 1e21), and
// exponent notation otherwise. Insignificant zeros are removed, and -0 becomes
// 0. The output is at most about five times as long as the input, however large
// the exponents are.
//
// A leading UTF-8 byte order mark is ignored, as RFC 8259 allows.
//
// If limits is invalid, Canonical returns the error from [Limits.Validate]. Any
// other error is an [*InputError].
func Canonical(dst, json []byte, limits Limits) ([]byte, error) {
	return appendCanonical(dst, json, limits, nil)
}

func appendCanonical(dst, json []byte, limits Limits, normalize func([]byte) []byte) ([]byte, error) {
	if err := limits.Validate(); err != nil {
		return nil, err
	}
	limits = limits.withDefaults()
	if len(json) > limits.Bytes {
		return nil, &InputError{limits.Bytes, ErrTooLarge,
			fmt.Sprintf("want at most %d bytes, got %d", limits.Bytes, len(json))}
	}
	r := reader{in: json, limit: limits.Depth, normalize: normalize}
	if err := r.skipBOM(); err != nil {
		return nil, err
	}
	dst, err := r.value(dst)
	if err != nil {
		return nil, err
	}
	if r.next(); r.at < len(json) {
		return nil, r.unexpected("want end of input after the top-level value")
	}
	return dst, nil
}

// A reader parses JSON in a single pass.
type reader struct {
	in    []byte
	at    int // offset of the next unread byte
	depth int // current nesting depth
	limit int // maximum nesting depth

	normalize func([]byte) []byte // Config.Normalize; may be nil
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

// value reads a value and appends its canonical form.
func (r *reader) value(dst []byte) ([]byte, error) {
	switch c := r.next(); c {
	case '{':
		return r.object(dst)
	case '[':
		return r.array(dst)
	case '"':
		text, err := r.text()
		if err != nil {
			return nil, err
		}
		return appendText(dst, text), nil
	case 't':
		return r.literal(dst, "true")
	case 'f':
		return r.literal(dst, "false")
	case 'n':
		return r.literal(dst, "null")
	default:
		if c == '-' || isDigit(c) {
			return r.number(dst)
		}
		return nil, r.unexpected("want a value")
	}
}

func (r *reader) literal(dst []byte, word string) ([]byte, error) {
	for i := range len(word) {
		if r.peek() != word[i] {
			return nil, r.unexpected("want " + word)
		}
		r.at++
	}
	return append(dst, word...), nil
}

func (r *reader) array(dst []byte) ([]byte, error) {
	if err := r.open(); err != nil {
		return nil, err
	}
	dst = append(dst, '[')
	if r.next() == ']' {
		return r.close(append(dst, ']')), nil
	}
	for {
		var err error
		if dst, err = r.value(dst); err != nil {
			return nil, err
		}
		switch r.next() {
		case ',':
			r.at++
			dst = append(dst, ',')
		case ']':
			return r.close(append(dst, ']')), nil
		default:
			return nil, r.unexpected("want , or ] after an element")
		}
	}
}

func (r *reader) object(dst []byte) ([]byte, error) {
	if err := r.open(); err != nil {
		return nil, err
	}
	o := beginObject(dst)
	if r.next() == '}' {
		dst, err := o.finish(dst)
		return r.close(dst), err
	}
	for {
		if r.next() != '"' {
			return nil, r.unexpected("want a member name in double quotes")
		}
		offset := r.at
		name, err := r.text()
		if err != nil {
			return nil, err
		}
		if r.next() != ':' {
			return nil, r.unexpected("want : after a name")
		}
		r.at++
		dst = o.begin(dst, name, offset)
		if dst, err = r.value(dst); err != nil {
			return nil, err
		}
		o.end(dst)
		switch r.next() {
		case ',':
			r.at++
		case '}':
			dst, err := o.finish(dst)
			return r.close(dst), err
		default:
			return nil, r.unexpected("want , or } after a member")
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

// close consumes a closing bracket or brace and returns dst unchanged.
func (r *reader) close(dst []byte) []byte {
	r.depth--
	r.at++
	return dst
}

func (r *reader) reject(at int, err error, want string) error {
	return &InputError{at, err, want}
}

// unexpected returns a syntax error that describes the character at the current
// offset.
func (r *reader) unexpected(want string) error {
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

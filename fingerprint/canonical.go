package fingerprint

import (
	"cmp"
	"fmt"
	"slices"
)

// Limits restricts the size and nesting depth of JSON input. The zero value
// selects the defaults.
type Limits struct {
	Bytes int // maximum input length; 0 means 1 MiB
	Depth int // maximum nesting depth of objects and arrays, at most 1,000; 0 means 64
}

// maxDepth bounds stack use.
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
	var r reader
	size, err := r.prepare(json, limits, normalize)
	if err != nil {
		return nil, err
	}
	if cap(dst) == 0 {
		dst = make([]byte, 0, size)
	}
	return r.writeTo(output{buf: slices.Grow(dst, size)}).buf, nil
}

// A pass is one traversal of the input. Reading it several times lets the
// reader allocate nothing for invalid input, allocate buffers at their final
// size, and write each value once, in its final position.
type pass uint8

const (
	measuring pass = iota // validate the input and compute sizes
	indexing              // find duplicate names and the order of members
	writing               // write the canonical form
)

// prepare validates json and returns the length of its canonical form. If it
// succeeds, writeTo may be called.
func (r *reader) prepare(json []byte, limits Limits, normalize func([]byte) []byte) (size int, err error) {
	if err := limits.Validate(); err != nil {
		return 0, err
	}
	limits = limits.withDefaults()
	if len(json) > limits.Bytes {
		return 0, &InputError{limits.Bytes, ErrTooLarge,
			fmt.Sprintf("want at most %d bytes, got %d", limits.Bytes, len(json))}
	}
	r.in = json
	r.limit = limits.Depth
	r.invalid = r.document(measuring, output{})
	if r.invalid != nil {
		// Prefer a duplicate name that precedes the error, if it can be found
		// without allocating.
		return 0, r.document(indexing, output{})
	}
	if normalize != nil {
		r.normalize = normalize
		r.scratch = make([]byte, r.scratchSize)
		r.objects = 0 // the next pass counts them again
		if err := r.document(measuring, output{}); err != nil {
			return 0, err
		}
	}
	size = r.out.size
	if r.objects == 0 {
		return size, nil
	}
	r.renamed = make([]byte, 0, r.renamedSize)
	if err := r.document(indexing, output{}); err != nil {
		return 0, err
	}
	slices.SortFunc(r.unsorted, func(a, b unsortedObject) int { return cmp.Compare(a.start, b.start) })
	return size, nil
}

// writeTo adds the canonical form to out and returns the result.
func (r *reader) writeTo(out output) output {
	r.document(writing, out) // cannot fail: prepare validated the input
	return r.out
}

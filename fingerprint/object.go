package fingerprint

import (
	"bytes"
	"slices"
)

// An object tracks the members of a JSON object in the output buffer so that
// they can be sorted.
type object struct {
	start   int // offset in dst just after the opening brace
	members []member
}

type member struct {
	name     []byte // unescaped
	offset   int    // offset of the name in the input, for errors
	from, to int    // range in dst that holds the name, colon and value
}

func beginObject(dst []byte) object { return object{start: len(dst) + 1} }

// begin starts a member by appending a brace or comma, the name and a colon.
func (o *object) begin(dst, name []byte, offset int) []byte {
	if len(o.members) == 0 {
		dst = append(dst, '{')
	} else {
		dst = append(dst, ',')
	}
	o.members = append(o.members, member{name: name, offset: offset, from: len(dst)})
	return append(appendText(dst, name), ':')
}

// end records the end of the current member. Call it after appending the value.
func (o *object) end(dst []byte) { o.members[len(o.members)-1].to = len(dst) }

// finish sorts the members and appends the closing brace. It reports a
// duplicate name at the offset of its second occurrence.
func (o *object) finish(dst []byte) ([]byte, error) {
	if len(o.members) == 0 {
		return append(dst, "{}"...), nil
	}
	// The sort is stable so that duplicate names stay in input order.
	byName := func(a, b member) int { return compareUTF16(a.name, b.name) }
	if !slices.IsSortedFunc(o.members, byName) {
		slices.SortStableFunc(o.members, byName)
		// Build the sorted members at the end of dst and copy them back, so
		// that all nesting levels share the same scratch space.
		end := len(dst)
		for i, m := range o.members {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(dst, dst[m.from:m.to]...)
		}
		copy(dst[o.start:], dst[end:])
		dst = dst[:end]
	}
	for i, m := range o.members[1:] {
		if bytes.Equal(m.name, o.members[i].name) {
			return nil, &InputError{m.offset, ErrDuplicate, "want unique member names"}
		}
	}
	return append(dst, '}'), nil
}

// compareUTF16 compares two UTF-8 strings in UTF-16 code unit order. This
// matches byte order, except that code points above U+FFFF, which UTF-16
// encodes as surrogates, sort before the range U+E000 to U+FFFF.
func compareUTF16(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		x, y := a[i], b[i]
		if x == y {
			continue
		}
		// The lead byte is 0xEE or 0xEF for U+E000 to U+FFFF, and at least 0xF0
		// for higher code points. All other UTF-8 bytes are below 0xEE.
		if x >= 0xEE && y >= 0xEE && (x >= 0xF0) != (y >= 0xF0) {
			x, y = y, x
		}
		return int(x) - int(y)
	}
	return len(a) - len(b)
}

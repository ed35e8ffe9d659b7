package fingerprint

import (
	"encoding/binary"
	"hash/maphash"
	"slices"
	"unicode/utf8"
)

// A nameRef locates a member name without copying it. A positive value is the
// offset of its opening quote in the input. A negative value is the negated
// offset of the quote in reader.renamed. Zero means no name.
type nameRef int

// renamedHeader is the size of the input offset that precedes each name in
// reader.renamed.
const renamedHeader = 8

// name reads a member name and writes its canonical form. The result is
// meaningful only while indexing.
func (r *reader) name() (nameRef, error) {
	offset, size := r.at, r.out.size
	text, changed, err := r.text()
	switch {
	case changed && r.pass == measuring:
		r.renamedSize += renamedHeader + r.out.size - size
	case changed && r.pass == indexing:
		out := output{buf: binary.BigEndian.AppendUint64(r.renamed, uint64(offset))}
		name := nameRef(-len(out.buf))
		out.writeText(text)
		r.renamed = out.buf
		return name, nil
	}
	return nameRef(offset), err
}

// nameOffset returns the offset of a name in the input.
func (r *reader) nameOffset(name nameRef) int {
	if name < 0 {
		return int(binary.BigEndian.Uint64(r.renamed[-name-renamedHeader:]))
	}
	return int(name)
}

// nameText returns the bytes that follow the opening quote of a name. The name
// may contain escapes, and ends at the first unescaped quote.
func (r *reader) nameText(name nameRef) []byte {
	if name < 0 {
		return r.renamed[-name+1:]
	}
	return r.in[name+1:]
}

// compareNames compares two unescaped names in UTF-16 code unit order.
func (r *reader) compareNames(x, y nameRef) int {
	a, b := r.nameText(x), r.nameText(y)
	for {
		i := 0
		for a[i] == b[i] && a[i] != '"' && a[i] != '\\' {
			i++
		}
		a, b = a[i:], b[i:]
		switch {
		case a[0] == '"' && b[0] == '"':
			return 0
		case a[0] == '"':
			return -1
		case b[0] == '"':
			return 1
		case a[0] != '\\' && b[0] != '\\':
			return compareUTF16(a[:1], b[:1])
		}
		var bufA, bufB [utf8.UTFMax]byte
		charA, n := firstChar(bufA[:0], a)
		charB, m := firstChar(bufB[:0], b)
		if order := compareUTF16(charA, charB); order != 0 {
			return order
		}
		a, b = a[n:], b[m:]
	}
}

// firstChar returns the first character of the valid string contents s in
// UTF-8, and its length in s. It uses buf to decode an escape sequence.
func firstChar(buf, s []byte) (char []byte, n int) {
	if s[0] == '\\' {
		c, n, _ := decodeEscape(s)
		return utf8.AppendRune(buf, c), n
	}
	_, n = utf8.DecodeRune(s)
	return s[:n], n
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

// nameSeed is random so that clients cannot choose colliding names.
var nameSeed = maphash.MakeSeed()

// hashName returns a hash of the unescaped name.
func (r *reader) hashName(name nameRef) uint64 {
	s := r.nameText(name)
	n := plainPrefix(s)
	if s[n] == '"' {
		return maphash.Bytes(nameSeed, s[:n])
	}
	var h maphash.Hash
	h.SetSeed(nameSeed)
	for {
		h.Write(s[:n])
		if s[n] == '"' {
			return h.Sum64()
		}
		var buf [utf8.UTFMax]byte
		char, size := firstChar(buf[:0], s[n:])
		h.Write(char)
		s = s[n+size:]
		n = plainPrefix(s)
	}
}

// initialSlots is the size of the table that a nameSet starts with, on the
// stack. It holds 48 names.
const initialSlots = 64

// A nameSet holds the distinct member names of an object. It is a hash table
// with open addressing, because a map would need a copy of each name and be as
// large as the one that encoding/json builds.
type nameSet struct {
	slots     []nameRef // the length is a power of two
	len       int
	last      nameRef // the most recently added name
	unsorted  bool    // whether names were added out of canonical order
	duplicate nameRef // second occurrence of the repeated name that sorts first
}

// add adds a name to s. If the input is known to be invalid, s does not grow,
// and ignores new names once it is full.
func (s *nameSet) add(r *reader, name nameRef) {
	if !s.unsorted && s.last != 0 {
		s.unsorted = r.compareNames(s.last, name) > 0
	}
	s.last = name
	i := s.find(r, name)
	if s.slots[i] != 0 {
		if s.duplicate == 0 || r.compareNames(name, s.duplicate) < 0 {
			s.duplicate = name
		}
		return
	}
	if s.len == len(s.slots)/4*3 {
		if r.invalid != nil {
			return
		}
		s.grow(r)
		i = s.find(r, name)
	}
	s.slots[i] = name
	s.len++
}

// find returns the index of the slot that holds name, or of the empty slot
// where it belongs.
func (s *nameSet) find(r *reader, name nameRef) int {
	i := int(r.hashName(name))
	for step := 1; ; step++ {
		i &= len(s.slots) - 1
		if s.slots[i] == 0 || r.compareNames(s.slots[i], name) == 0 {
			return i
		}
		i += step
	}
}

func (s *nameSet) grow(r *reader) {
	old := s.slots
	s.slots = make([]nameRef, 2*len(old))
	for _, name := range old {
		if name != 0 {
			s.slots[s.find(r, name)] = name
		}
	}
}

// sort returns the names in canonical order. It reuses the table, so s must not
// be used afterward.
func (s *nameSet) sort(r *reader) []nameRef {
	names := slices.DeleteFunc(s.slots, func(name nameRef) bool { return name == 0 })
	slices.SortFunc(names, r.compareNames)
	return names
}

package fingerprint

import (
	"bytes"
	"unicode/utf16"
	"unicode/utf8"
)

// text reads a quoted string and writes its canonical form. If Config.Normalize
// applies, text also returns the normalized contents, which are valid until the
// next call, and reports whether they differ from the input.
func (r *reader) text() (normal []byte, changed bool, err error) {
	raw, escapes, err := r.raw()
	switch {
	case err != nil:
		return nil, false, err
	case r.normalize == nil && !escapes:
		r.out.write(r.in[r.at-len(raw)-2 : r.at])
		return nil, false, nil
	case r.normalize == nil:
		return nil, false, r.writeEscaped(raw)
	case escapes:
		raw = r.unescape(raw)
	}
	normal = r.normalize(raw)
	r.out.writeText(normal)
	return normal, !bytes.Equal(normal, raw), nil
}

// raw reads a quoted string and returns the bytes between the quotes. It
// reports whether they contain escape sequences, but does not validate those.
func (r *reader) raw() (raw []byte, escapes bool, err error) {
	r.at++
	from := r.at
	for {
		r.at += plainPrefix(r.in[r.at:])
		if r.peek() == '"' {
			break
		}
		switch {
		case r.at == len(r.in):
			return nil, false, r.unexpected(`want " at the end of a string`)
		case r.in[r.at] < ' ':
			return nil, false, r.unexpected("want control characters to be escaped")
		}
		// Skip the backslash and the escaped byte, which may be a quote.
		escapes = true
		r.at++
		if r.peek() < ' ' {
			return nil, false, r.unexpected(`want one of "\/bfnrtu after \`)
		}
		r.at++
	}
	raw = r.in[from:r.at]
	r.at++
	if r.pass != writing && !utf8.Valid(raw) {
		return nil, false, r.reject(from+validPrefix(raw), ErrUnicode, "want UTF-8")
	}
	return raw, escapes, nil
}

// plainPrefix returns the length of the longest prefix of s that has no quotes,
// backslashes or control characters.
func plainPrefix(s []byte) int {
	for i, c := range s {
		if c < ' ' || c == '"' || c == '\\' {
			return i
		}
	}
	return len(s)
}

// validPrefix returns the length of the longest prefix of s that is valid
// UTF-8.
func validPrefix(s []byte) int {
	i := 0
	for i < len(s) {
		c, n := utf8.DecodeRune(s[i:])
		if c == utf8.RuneError && n == 1 {
			break
		}
		i += n
	}
	return i
}

// writeEscaped validates the escape sequences in raw, the contents of the
// string that was just read, and writes the string's canonical form.
func (r *reader) writeEscaped(raw []byte) error {
	r.out.writeByte('"')
	size := 0 // after unescaping
	for len(raw) > 0 {
		n := plainPrefix(raw)
		if n > 0 {
			r.out.write(raw[:n])
			raw, size = raw[n:], size+n
			continue
		}
		c, n, bad := decodeEscape(raw)
		if bad != nil {
			return r.reject(r.at-1-len(raw), bad.Err, bad.Want)
		}
		r.out.writeRune(c)
		raw, size = raw[n:], size+utf8.RuneLen(c)
	}
	r.out.writeByte('"')
	r.scratchSize = max(r.scratchSize, size)
	return nil
}

// unescape decodes the valid string contents raw into r.scratch.
func (r *reader) unescape(raw []byte) []byte {
	text := r.scratch[:0]
	for {
		n := plainPrefix(raw)
		text = append(text, raw[:n]...)
		if n == len(raw) {
			return text
		}
		c, size, _ := decodeEscape(raw[n:])
		text, raw = utf8.AppendRune(text, c), raw[n+size:]
	}
}

// The errors of decodeEscape. They have no offset.
var (
	badEscape    = &InputError{Err: ErrSyntax, Want: `want one of "\/bfnrtu after \`}
	badHex       = &InputError{Err: ErrSyntax, Want: `want four hexadecimal digits after \u`}
	badSurrogate = &InputError{Err: ErrUnicode, Want: "want a high surrogate followed by a low surrogate"}
)

// decodeEscape returns the value and length of the escape sequence at the start
// of s, which has at least two bytes. A surrogate pair is one sequence.
func decodeEscape(s []byte) (c rune, n int, bad *InputError) {
	switch s[1] {
	case '"', '\\', '/':
		return rune(s[1]), 2, nil
	case 'b':
		return '\b', 2, nil
	case 'f':
		return '\f', 2, nil
	case 'n':
		return '\n', 2, nil
	case 'r':
		return '\r', 2, nil
	case 't':
		return '\t', 2, nil
	case 'u':
		unit, ok := hex4(s[2:])
		if !ok {
			return 0, 0, badHex
		}
		if !utf16.IsSurrogate(unit) {
			return unit, 6, nil
		}
		var low rune
		if bytes.HasPrefix(s[6:], []byte(`\u`)) {
			low, _ = hex4(s[8:])
		}
		c = utf16.DecodeRune(unit, low)
		if c == utf8.RuneError {
			return 0, 0, badSurrogate
		}
		return c, 12, nil
	}
	return 0, 0, badEscape
}

// hex4 parses four hexadecimal digits at the start of s. It returns 0, false on
// failure.
func hex4(s []byte) (rune, bool) {
	if len(s) < 4 {
		return 0, false
	}
	var unit rune
	for _, c := range s[:4] {
		switch {
		case isDigit(c):
			c -= '0'
		case 'a' <= c && c <= 'f':
			c -= 'a' - 10
		case 'A' <= c && c <= 'F':
			c -= 'A' - 10
		default:
			return 0, false
		}
		unit = unit<<4 | rune(c)
	}
	return unit, true
}

// writeText writes text as a JSON string with minimal escaping.
func (o *output) writeText(text []byte) {
	o.writeByte('"')
	for {
		n := plainPrefix(text)
		o.write(text[:n])
		if n == len(text) {
			break
		}
		o.writeRune(rune(text[n]))
		text = text[n+1:]
	}
	o.writeByte('"')
}

// writeRune writes one character of a JSON string, escaping it if necessary.
func (o *output) writeRune(c rune) {
	const hex = "0123456789abcdef"
	switch c {
	case '"', '\\':
		o.write([]byte{'\\', byte(c)})
	case '\b':
		o.writeString(`\b`)
	case '\f':
		o.writeString(`\f`)
	case '\n':
		o.writeString(`\n`)
	case '\r':
		o.writeString(`\r`)
	case '\t':
		o.writeString(`\t`)
	default:
		if c < ' ' {
			o.write([]byte{'\\', 'u', '0', '0', hex[c>>4], hex[c&15]})
			return
		}
		var buf [utf8.UTFMax]byte
		o.write(utf8.AppendRune(buf[:0], c))
	}
}

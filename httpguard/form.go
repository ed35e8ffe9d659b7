package httpguard

import (
	"bytes"
	"cmp"
	"net/url"
	"slices"
	"strings"
)

const formType = "application/x-www-form-urlencoded"

// normalizeForm sorts a URL-encoded form by name and escapes it as Go clients do.
// Values with the same name keep their order. If body is not such a form, it is
// returned unchanged and opaque is true.
//
// A body that contains any of nonFormChars is not treated as a form, because a
// real form escapes them. It may be JSON, since curl labels every body as a
// form by default, and decoding JSON as a form would equate "+" with a space.
func (n normalizer) normalizeForm(body []byte) (text []byte, opaque bool) {
	if bytes.ContainsAny(body, nonFormChars) {
		return body, true
	}
	values, err := url.ParseQuery(string(body)) // rejects more than 10,000 fields
	if err != nil {
		return body, true
	}
	type field struct{ name, normalName string }
	fields := make([]field, 0, len(values))
	for name := range values {
		fields = append(fields, field{name, n.normalizeText(name)})
	}
	slices.SortFunc(fields, func(a, b field) int { // two names may normalize to one
		return cmp.Or(strings.Compare(a.normalName, b.normalName), strings.Compare(a.name, b.name))
	})
	size := len(body) + 1 // an upper bound, unless Normalize lengthens the text
	for _, c := range body {
		if !isUnreserved(c) && c != '%' && c != '+' {
			size += 2
		}
	}
	text = make([]byte, 0, size)
	for _, f := range fields {
		for _, value := range values[f.name] {
			if len(text) > 0 {
				text = append(text, '&')
			}
			text = append(appendFormEscaped(text, f.normalName), '=')
			text = appendFormEscaped(text, n.normalizeText(value))
		}
	}
	return text, false
}

const nonFormChars = "\"{}<>\\ \t\r\n"

// appendFormEscaped appends the result of [url.QueryEscape] without allocating it.
func appendFormEscaped(text []byte, s string) []byte {
	const hex = "0123456789ABCDEF"
	for i := range len(s) {
		switch c := s[i]; {
		case isUnreserved(c):
			text = append(text, c)
		case c == ' ':
			text = append(text, '+')
		default:
			text = append(text, '%', hex[c>>4], hex[c&15])
		}
	}
	return text
}

// isUnreserved reports whether c needs no escaping (RFC 3986, section 2.3).
func isUnreserved(c byte) bool {
	switch {
	case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		return true
	}
	return c == '-' || c == '.' || c == '_' || c == '~'
}

// normalizeText applies the scheme's Unicode normalization, if any, to text.
func (n normalizer) normalizeText(text string) string {
	if normal := n.scheme.Text([]byte(text)); string(normal) != text {
		return string(normal)
	}
	return text
}

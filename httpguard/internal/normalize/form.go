package normalize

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
func (n *normalization) normalizeForm(body []byte) (text []byte, opaque bool) {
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
	text = make([]byte, 0, len(body)+1)
	for _, f := range fields {
		for _, value := range values[f.name] {
			if len(text) > 0 {
				text = append(text, '&')
			}
			text = append(append(text, url.QueryEscape(f.normalName)...), '=')
			text = append(text, url.QueryEscape(n.normalizeText(value))...)
		}
	}
	return text, false
}

const nonFormChars = "\"{}<>\\ \t\r\n"

// normalizeText applies the scheme's Unicode normalization, if any, to text.
func (n *normalization) normalizeText(text string) string {
	if normal := n.scheme.Text([]byte(text)); string(normal) != text {
		return string(normal)
	}
	return text
}

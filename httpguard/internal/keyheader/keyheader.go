// Package keyheader parses the Idempotency-Key header.
package keyheader

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

const maxKey = 255 // bytes, without quotes

// Parse returns the idempotency key in the given header values. The IETF draft requires a quoted
// String (RFC 9651), but most clients omit the quotes, so both forms are accepted unless strict is
// set. The error text is sent to the client.
func Parse(lines []string, strict bool) (string, error) {
	if len(lines) != 1 {
		return "", fmt.Errorf("it must appear exactly once, but appears %d times", len(lines))
	}
	text := strings.Trim(lines[0], " \t")
	var key, rest string
	var err error
	if strings.HasPrefix(text, `"`) {
		key, rest, err = parseQuotedKey(text)
	} else if strict {
		err = errors.New(`the key must be enclosed in double quotes, as in "8e03978e-40d5-43dd-bc93-6894a57f9324"`)
	} else {
		key, rest, err = parseUnquotedKey(text)
	}
	switch {
	case err != nil:
		return "", err
	case !parameters.MatchString(rest):
		return "", errors.New("the key may be followed only by parameters, such as ;v=1")
	case key == "":
		return "", errors.New("the key is empty")
	case len(key) > maxKey:
		return "", fmt.Errorf("the key is %d bytes long, but the limit is %d", len(key), maxKey)
	}
	return key, nil
}

// parameters matches the parameter list that may follow a key (RFC 9651, section 4.2.3.2). The IETF
// draft defines none; unknown ones are ignored for forward compatibility.
var parameters = regexp.MustCompile(`^(?:; *[a-z*][a-z0-9_.*-]*(?:=(?:` + strings.Join([]string{
	`-?[0-9]{1,12}\.[0-9]{1,3}`, `@?-?[0-9]{1,15}`, // Decimal; Integer and Date
	`"(?:[ !#-\[\]-~]|\\["\\])*"`, `%"(?:[ !#$&-~]|%[0-9a-f]{2})*"`, // String and Display String
	"[A-Za-z*][0-9A-Za-z!#$%&'*+.^_`|~:/-]*", `:[0-9A-Za-z+/=]*:`, `\?[01]`, // Token, Byte Sequence, Boolean
}, "|") + `))?)*$`)

// parseUnquotedKey returns the unquoted key at the start of text, and the remainder. It rejects
// list syntax such as "a, b", which may be two header lines that a proxy has joined.
func parseUnquotedKey(text string) (key, rest string, err error) {
	for i := range len(text) {
		switch c := text[i]; {
		case c == ';':
			return text[:i], text[i:], nil
		case c < ' ' || c > '~':
			return "", "", notPrintableError(text, i)
		case strings.IndexByte(` ",\`, c) >= 0:
			return "", "", fmt.Errorf("character %q at offset %d is not allowed in an unquoted key", rune(c), i)
		}
	}
	return text, "", nil
}

// parseQuotedKey returns the String (RFC 9651, section 4.2.5) that starts text, and the remainder.
func parseQuotedKey(text string) (key, rest string, err error) {
	var b strings.Builder
	for i := 1; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			return b.String(), text[i+1:], nil
		case c == '\\':
			i++
			if i == len(text) || !isEscapable(text[i]) {
				return "", "", errors.New(`a backslash must be followed by a double quote or another backslash`)
			}
			b.WriteByte(text[i])
		case c < ' ' || c > '~':
			return "", "", notPrintableError(text, i)
		default:
			b.WriteByte(c)
		}
	}
	return "", "", errors.New("the closing quote is missing")
}

// isEscapable reports whether c may follow a backslash in a quoted key.
func isEscapable(c byte) bool { return c == '"' || c == '\\' }

// notPrintableError returns the error for an unprintable character, or non-UTF-8 byte, at offset i of a key header.
func notPrintableError(text string, i int) error {
	r, size := utf8.DecodeRuneInString(text[i:])
	if r == utf8.RuneError && size == 1 {
		return fmt.Errorf("byte %#x at offset %d is not printable ASCII", text[i], i)
	}
	return fmt.Errorf("character %q at offset %d is not printable ASCII", r, i)
}

package admin

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

var shellSafe = regexp.MustCompile(`^[\pL\pN_:./@%+,-]+$`)

// escapeGlob returns a SCAN pattern that matches only its argument.
var escapeGlob = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace

// quoteKey returns key as one printable word for a POSIX shell.
func quoteKey(key string) string {
	if needsEscaping(key) {
		key = strconv.Quote(key)
	}
	if shellSafe.MatchString(key) {
		return key
	}
	return "'" + strings.ReplaceAll(key, "'", `'\''`) + "'"
}

// needsEscaping reports whether key is unprintable or looks like a flag, so
// that shell quoting alone is not enough.
func needsEscaping(key string) bool {
	return strings.HasPrefix(key, "-") || !utf8.ValidString(key) ||
		strings.ContainsFunc(key, func(r rune) bool { return !strconv.IsPrint(r) })
}

// keyCandidates returns the keys that arg may refer to, most literal first:
// arg itself, then arg with each layer of quoteKey's quoting removed.
func keyCandidates(arg string) []string {
	keys := []string{arg}
	if len(arg) > 2 && arg[0] == '\'' {
		if key := strings.ReplaceAll(arg[1:len(arg)-1], `'\''`, "'"); quoteKey(key) == arg {
			keys, arg = append(keys, key), key
		}
	}
	if key, err := strconv.Unquote(arg); err == nil && needsEscaping(key) && strconv.Quote(key) == arg {
		keys = append(keys, key)
	}
	return keys
}

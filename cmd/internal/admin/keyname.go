package admin

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/internal/stored"
)

var shellSafe = regexp.MustCompile(`^[\pL\pN_:./@%+,-]+$`)

// escapeGlob returns a SCAN pattern that matches only its argument.
var escapeGlob = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace

// quoteKey returns key as one printable word for a POSIX shell. [unquoteKey] reverses it.
func quoteKey(key string) string {
	if needsEscaping(key) {
		key = strconv.Quote(key)
	}
	return quoteForShell(key)
}

// quoteForShell returns text as one word for a POSIX shell.
func quoteForShell(text string) string {
	if shellSafe.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// needsEscaping reports whether key is unprintable, or looks like a flag, another key's quoted
// name or a shard's copy of another key, so that shell quoting alone is not enough.
func needsEscaping(key string) bool {
	_, tagged := stored.RemoveAnyTag(key)
	return tagged || strings.HasPrefix(key, "-") || !utf8.ValidString(key) ||
		strings.ContainsFunc(key, func(r rune) bool { return !strconv.IsPrint(r) }) ||
		unquoteKey(key) != key
}

// unquoteKey returns the one key that arg names. arg may be a result of quoteKey, whether or not a
// shell has removed its quotes. Any other text names itself.
func unquoteKey(arg string) string {
	if len(arg) >= 2 && arg[0] == '\'' {
		if text := strings.ReplaceAll(arg[1:len(arg)-1], `'\''`, "'"); quoteForShell(text) == arg {
			arg = text
		}
	}
	if key, err := strconv.Unquote(arg); err == nil && strconv.Quote(key) == arg && needsEscaping(key) {
		return key
	}
	return arg
}

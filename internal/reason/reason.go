// Package reason normalizes Redis and Valkey error replies. It removes the
// version-specific text that servers add to script errors, so that an error
// starts with the same code, such as READONLY, inside and outside a script.
package reason

import (
	"regexp"
	"strings"
)

var (
	// Before Redis 7.0, the script hash and location precede the error. The
	// location may appear twice:
	//	ERR Error running script (call to f_2067…): @user_script:1: @user_script: 1: -READONLY You can't write …
	// An error caught by redis.pcall and returned by the script has only the location.
	before = regexp.MustCompile(`^(?:ERR Error running script \(call to f_[0-9a-f]{40}\): )?(?:@\w+: ?\d+: )+-?`)
	// Since Redis 7.0, the hash and location follow the error. Valkey omits the hash:
	//	READONLY You can't write … script: 2067…, on @user_script:1.
	behind = regexp.MustCompile(` script: (?:[^ ]+, )?on @\w+:\d+\.$`)
	code   = regexp.MustCompile(`^[A-Z]+ `)
)

// WithoutWords removes the echoed arguments from an "unknown command" error,
// because they may contain keys, tokens or passwords.
func WithoutWords(text string) string {
	text, _, _ = strings.Cut(text, ", with args beginning with")
	return text
}

// Of returns the error reply text without the script hash and location. If
// removing a prefix leaves no error code, Of adds the code ERR.
func Of(text string) string {
	if place := before.FindString(text); place != "" {
		text = text[len(place):]
		if !code.MatchString(text) {
			text = "ERR " + text
		}
	}
	return strings.TrimSuffix(text, behind.FindString(text))
}

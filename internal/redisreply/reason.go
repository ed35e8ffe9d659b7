package redisreply

import (
	"regexp"
	"strings"
)

var (
	// Before Redis 7.0, the script hash and location precede the error. The
	// location may appear twice:
	//	ERR Error running script (call to f_2067…): @user_script:1: @user_script: 1: -READONLY You can't write …
	// An error caught by redis.pcall and returned by the script has only the location.
	scriptPrefix = regexp.MustCompile(`^(?:ERR Error running script \(call to f_[0-9a-f]{40}\): )?(?:@\w+: ?\d+: )+-?`)
	// Since Redis 7.0, the hash and location follow the error. Valkey omits the hash:
	//	READONLY You can't write … script: 2067…, on @user_script:1.
	scriptSuffix = regexp.MustCompile(` script: (?:[^ ]+, )?on @\w+:\d+\.$`)
	code         = regexp.MustCompile(`^[A-Z]+ `)
)

// WithoutWords removes the echoed arguments from an "unknown command" error,
// because they may contain keys, tokens or passwords.
func WithoutWords(text string) string {
	text, _, _ = strings.Cut(text, ", with args beginning with")
	return text
}

// Reason returns the error reply text without the script hash and location, so that it starts with
// the same code, such as READONLY, inside and outside a script and in every version. If
// removing a prefix leaves no error code, Reason adds the code ERR.
func Reason(text string) string {
	if place := scriptPrefix.FindString(text); place != "" {
		text = text[len(place):]
		if !code.MatchString(text) {
			text = "ERR " + text
		}
	}
	return strings.TrimSuffix(text, scriptSuffix.FindString(text))
}

package stored

import "regexp"

// Excerpt returns value up to its first control character, and "..." for any text after that. A variable
// from a file with CR line endings holds the rest of that file, which may contain passwords.
func Excerpt(value string) string { return afterControl.ReplaceAllString(value, "$1...") }

var afterControl = regexp.MustCompile(`(?s)(\p{Cc})\s*\S.*`)

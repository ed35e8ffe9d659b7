package fence

import (
	"fmt"
	"strings"
)

// quotedTable quotes a table name, which may be schema-qualified, for use in
// SQL.
func quotedTable(name string) (string, error) {
	schema, table, qualified := strings.Cut(name, ".")
	if !qualified {
		return quoted(name)
	}
	schema, err := quoted(schema)
	if err != nil {
		return "", err
	}
	table, err = quoted(table)
	if err != nil {
		return "", err
	}
	return schema + "." + table, nil
}

// maxNameLen is the length at which PostgreSQL silently truncates identifiers.
const maxNameLen = 63

// quoted returns name as a quoted SQL identifier. It accepts only simple ASCII
// names, which need no escaping.
func quoted(name string) (string, error) {
	if !isValidIdentifier(name) {
		return "", fmt.Errorf("fence: invalid SQL identifier %q: want 1 to %d ASCII letters, digits or underscores, not starting with a digit", name, maxNameLen)
	}
	return `"` + name + `"`, nil
}

// isValidIdentifier reports whether name has 1 to maxNameLen ASCII letters, digits
// or underscores, and does not start with a digit.
func isValidIdentifier(name string) bool {
	if name == "" || len(name) > maxNameLen {
		return false
	}
	startsWithDigit := '0' <= name[0] && name[0] <= '9'
	return !startsWithDigit && !strings.ContainsFunc(name, invalidNameRune)
}

// invalidNameRune reports whether r is not an ASCII letter, digit or underscore.
func invalidNameRune(r rune) bool {
	switch {
	case 'a' <= r && r <= 'z', 'A' <= r && r <= 'Z', '0' <= r && r <= '9', r == '_':
		return false
	}
	return true
}

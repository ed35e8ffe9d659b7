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
	if name == "" || len(name) > maxNameLen || '0' <= name[0] && name[0] <= '9' || strings.ContainsFunc(name, invalidNameRune) {
		return "", fmt.Errorf("fence: invalid SQL identifier %q: want 1 to %d ASCII letters, digits or underscores, not starting with a digit", name, maxNameLen)
	}
	return `"` + name + `"`, nil
}

func invalidNameRune(r rune) bool {
	return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '_')
}

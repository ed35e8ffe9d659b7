package normalize

import (
	"errors"
	"mime"
)

// maxMediaParams limits the parameters of a media type, because parsing can allocate a map for each.
const maxMediaParams = 1000

var errTooManyParams = errors.New("httpguard: media type has too many parameters")

// parseMediaType is like [mime.ParseMediaType], but fails if value has more than maxMediaParams parameters.
func parseMediaType(value string) (kind string, parameters map[string]string, err error) {
	if countParams(value) > maxMediaParams {
		return "", nil, errTooManyParams
	}
	return mime.ParseMediaType(value)
}

// countParams returns the number of ";name=value" parameters in a media type. Counting
// anything else, such as a quoted or trailing semicolon, would change stored fingerprints.
func countParams(value string) (n int) {
	var quoted, inName bool
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '"':
			quoted = !quoted
		case quoted:
			if c == '\\' {
				i++
			}
		case c == ';':
			inName = true
		case c == '=' && inName:
			inName = false
			n++
		}
	}
	return n
}

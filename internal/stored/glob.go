package stored

// MatchGlob reports whether s matches pattern in the syntax of KEYS and SCAN: *, ?,
// [abc], [^a-z] and backslash escapes. A slash has no special meaning.
func MatchGlob(pattern, s string) bool {
	// Only the last star ever has to match more, which keeps the time quadratic.
	var afterStar, unmatched string
	for {
		if pattern != "" && pattern[0] == '*' {
			pattern = pattern[1:]
			afterStar, unmatched = pattern, s
			continue
		}
		if s == "" {
			return pattern == ""
		}
		if ok, rest := matchByte(pattern, s[0]); ok {
			pattern, s = rest, s[1:]
			continue
		}
		if unmatched == "" {
			return false
		}
		unmatched = unmatched[1:]
		pattern, s = afterStar, unmatched
	}
}

// matchByte reports whether c matches the first element of p, which is not a star, and
// returns the pattern that follows it.
func matchByte(p string, c byte) (ok bool, rest string) {
	switch {
	case p == "":
		return false, ""
	case p[0] == '?':
		return true, p[1:]
	case p[0] == '[':
		return matchClass(p[1:], c)
	case p[0] == '\\' && len(p) > 1:
		p = p[1:]
	}
	return p[0] == c, p[1:]
}

// matchClass reports whether c is in a character class and returns the pattern
// that follows the class. p starts just after the opening bracket.
func matchClass(p string, c byte) (in bool, rest string) {
	negated := len(p) > 0 && p[0] == '^'
	if negated {
		p = p[1:]
	}
	for len(p) > 0 && p[0] != ']' {
		if p[0] == '\\' && len(p) > 1 {
			p = p[1:]
		}
		lo, hi := p[0], p[0]
		p = p[1:]
		if len(p) > 1 && p[0] == '-' {
			hi, p = p[1], p[2:]
		}
		in = in || min(lo, hi) <= c && c <= max(lo, hi)
	}
	if len(p) > 0 {
		p = p[1:]
	}
	return in != negated, p
}

package redisaddr

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const urlStartPattern = `(?i:(?:redis|valkey)s?://|unix:/|` + groupSchemePattern + `)`

var (
	separator     = regexp.MustCompile(`[\s,;]+`)
	urlStart      = regexp.MustCompile(urlStartPattern)
	nextURL       = regexp.MustCompile(`[\s,;]` + urlStartPattern)
	bracketedHost = regexp.MustCompile(`^\[[\w:.%-]+\]`)
	assignment    = regexp.MustCompile(`^(?:export\s+)?[A-Z_][A-Z\d_]*\s*=`)
	commentStart  = regexp.MustCompile(`(?:^|\s)#`)
	// openCredential matches a URL that ends in the value of a credential option.
	openCredential = regexp.MustCompile(`[?&](?:username|password)=[^&]*$`)

	newlines = strings.NewReplacer("\r\n", "\n", "\r", "\n")
)

// readList returns the entries of a list in any format, including empty ones.
func readList(list string) ([]string, error) {
	text, err := stripComments(strings.TrimPrefix(list, "\ufeff"))
	text = strings.TrimSpace(text)
	switch {
	case err != nil:
		return nil, err
	case text == "" && strings.Contains(list, "#"):
		return nil, errors.New("only comments and no address: a comment extends to the end of its line")
	case assignment.MatchString(text):
		return nil, errors.New("starts with a variable's name, as in REDLOCK_NODES=: give only the addresses after the =")
	case strings.HasPrefix(text, "{"):
		return nil, errors.New(`unexpected {: want addresses or a JSON array such as ["a:6379", "b:6379"], not an object`)
	case strings.HasPrefix(text, "[") && !bracketedHost.MatchString(text):
		return splitJSON(text)
	}
	return split(text), nil
}

// stripComments removes the comments from list. A comment starts with a # at the
// start of a line or after white space, and extends to the end of the line.
func stripComments(list string) (string, error) {
	lines := strings.Split(newlines.Replace(list), "\n")
	for i, line := range lines {
		at := commentStart.FindStringIndex(line)
		if at == nil {
			continue
		}
		lines[i] = line[:at[0]]
		if err := checkComment(lines[i], line[at[1]:]); err != nil {
			return "", fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return strings.Join(lines, "\n"), nil
}

// checkComment returns an error if the text after a # may not be meant as a comment,
// given the text before it on the same line.
func checkComment(before, comment string) error {
	if strings.TrimSpace(before) == "" {
		return nil
	}
	switch u := lastURL(before); {
	case u != "" && strings.Contains(comment, "@"), openCredential.MatchString(u):
		return errors.New("# may be part of a password: write %23, or put the comment on its own line")
	case isSocket(u) && comment != "" && comment[0] != ' ':
		return errors.New("# may be part of a socket path: write %23, or put the comment on its own line")
	case containsAddress(comment):
		// If the list has lost its line breaks, the comment hides the other nodes.
		return errors.New("comment contains an address: put the comment on its own line")
	}
	return nil
}

// lastURL returns text from the start of its last URL, or "" if it has none.
func lastURL(text string) string {
	all := urlStart.FindAllStringIndex(text, -1)
	if all == nil {
		return ""
	}
	return text[all[len(all)-1][0]:]
}

// containsAddress reports whether text contains a Redis URL or host:port. A time of
// day does not count.
func containsAddress(text string) bool {
	return urlStart.MatchString(text) || slices.ContainsFunc(separator.Split(text, -1), func(word string) bool {
		return hostPort.MatchString(word) && strings.Trim(word, "0123456789") != ":"
	})
}

func isSocket(text string) bool {
	const scheme = "unix:/"
	return len(text) >= len(scheme) && strings.EqualFold(text[:len(scheme)], scheme)
}

// splitJSON returns the entries of a JSON array. It does not wrap the errors of
// package json, which quote the input.
func splitJSON(text string) (entries []string, err error) {
	const want = `want ["a:6379", "b:6379"]`
	var elements []string
	err = json.Unmarshal([]byte(text), &elements)
	switch syntax, malformed := errors.AsType[*json.SyntaxError](err); {
	case malformed && !strings.Contains(text, "]"):
		return nil, errors.New("missing ] after a JSON array or an IPv6 address")
	case malformed && curlyQuote.MatchString(text):
		return nil, errors.New("JSON array has a curly quotation mark, as from a word processor: " + want)
	case malformed && !strings.Contains(text, `"`):
		return nil, errors.New("JSON array has no double quotes, which a shell may have removed, or is a YAML list: " + want)
	case malformed:
		return nil, fmt.Errorf("malformed JSON array at byte %d: %s, with no trailing comma or text", syntax.Offset, want)
	case err != nil:
		return nil, errors.New("JSON array has an element that is not a string: " + want)
	case len(elements) == 0:
		return nil, errors.New("empty JSON array: " + want)
	}
	for _, element := range elements {
		entries = append(entries, split(element)...)
	}
	return entries, nil
}

// split returns the entries of a list with separators, including empty ones.
func split(list string) (entries []string) {
	list = strings.TrimSpace(list)
	// A final semicolon may belong to a password. Keep it, so that the URL is rejected.
	kept := ""
	if strings.HasSuffix(list, ";") && openCredential.MatchString(lastURL(list)) {
		kept = ";"
	}
	switch {
	case strings.HasSuffix(list, ","), strings.HasSuffix(list, ";"):
		list = list[:len(list)-1]
	case strings.HasPrefix(list, ","), strings.HasPrefix(list, ";"):
		list = list[1:]
	}
	list = strings.TrimSpace(list)
	start := 0
	for _, at := range nextURL.FindAllStringIndex(list, -1) {
		entries, _ = appendEntries(entries, list[start:at[0]+1])
		start = at[0] + 1
	}
	entries, last := appendEntries(entries, list[start:])
	return append(entries, last+kept)
}

// appendEntries appends the entries of part that end with a separator, and also returns
// the remaining text. Only the first entry of part can be a URL.
//
// Commas, semicolons and spaces in credentials, a socket path, a query or the URL of a
// group are separators only at the end of part.
func appendEntries(entries []string, part string) (_ []string, rest string) {
	credentialsEnd := strings.LastIndexByte(part, '@')
	inURL := isSocket(part) || groupScheme.MatchString(part)
	start, scanned := 0, 0
	for _, at := range separator.FindAllStringIndex(part, -1) {
		sep := part[at[0]:at[1]]
		inURL = inURL || strings.Contains(part[scanned:at[0]], "?")
		scanned = at[1]
		atEnd := at[1] == len(part)
		inCredentials := at[0] < credentialsEnd
		belongsToURL := inURL && strings.Trim(sep, ",; ") == ""
		if !atEnd && (inCredentials || belongsToURL) {
			continue
		}
		entries = append(entries, part[start:at[0]])
		for range strings.Count(sep, ",") + strings.Count(sep, ";") - 1 {
			entries = append(entries, "")
		}
		start = at[1]
		inURL = false
	}
	return entries, part[start:]
}

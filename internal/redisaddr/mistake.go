package redisaddr

import (
	"errors"
	"regexp"
	"strings"
)

// unusualSpacePattern matches a space other than ASCII's, including those without width.
const unusualSpacePattern = `(?:[^\PZ ]|\p{Cf})`

// curlyQuotePattern matches the quotation marks that word processors and chats insert.
const curlyQuotePattern = `[\p{Pi}\p{Pf}„‚]`

var (
	// freeText matches the parts of an entry that may contain a password or a file name.
	freeText     = regexp.MustCompile(`(?is)^unix:.*|^[^?]*@|[?=].*|//:.*`)
	variable     = regexp.MustCompile(`\$[{(]|(?:^|\W)\$\w|^%\w+%`)
	unusualSpace = regexp.MustCompile(unusualSpacePattern)
	joinedURL    = regexp.MustCompile(unusualSpacePattern + urlStartPattern)
	portOnly     = regexp.MustCompile(`^:?\d+$`)
	hostOnly     = regexp.MustCompile(`^(?:\w[\w.-]*|\[[[:xdigit:]]*:[\w:.%-]+\])(?:\s|$)`)
	yamlList     = regexp.MustCompile(`^(?:-|---|\[[\w.-]+:\d+\])(?:\s|$)`)
	yamlKey      = regexp.MustCompile(`^[\w.-]+:(?:\s|$)`)
	curlyQuote   = regexp.MustCompile(curlyQuotePattern)
	curlyStart   = regexp.MustCompile(`^` + curlyQuotePattern)
	bareIPv6     = regexp.MustCompile(`^[[:xdigit:]:]*::[[:xdigit:]:.]*(?:%|$)|^(?:[[:xdigit:]]+:){7}`)
	bareOptions  = regexp.MustCompile(`^(?:\w[\w.-]*|\[[\w:.%-]+\])(?::\d+)?(?:/\d*$|/\d*\?|\?)`)
)

// A mistakeError replaces the message of err with a more specific one.
type mistakeError struct {
	err     error
	message string
}

func (e mistakeError) Error() string { return e.message }
func (e mistakeError) Unwrap() error { return e.err }

// explainMistake rewords err, the error of a rejected entry, if the entry shows a common
// mistake.
func explainMistake(entry string, err error) error {
	server := freeText.ReplaceAllString(entry, "")
	if errors.Is(err, errEncoding) {
		server = "" // the password's extent is unknown
	}
	switch {
	case unusualSpace.MatchString(server), joinedURL.MatchString(entry):
		return mistakeError{err, "invisible character, such as a no-break space: remove it, and separate nodes with commas"}
	case curlyQuote.MatchString(server), curlyStart.MatchString(entry):
		return mistakeError{err, "curly quotation mark, as from a word processor: remove the quotes, or type straight ones"}
	case variable.MatchString(server):
		return mistakeError{err, "unexpanded variable: write its value, or check the quoting where the list is set"}
	case portOnly.MatchString(entry):
		// Assuming localhost would give each machine its own lock if $HOST is unset.
		return mistakeError{err, "missing host: write host:port for each node, and check for an unset variable"}
	case yamlList.MatchString(entry):
		return mistakeError{err, "YAML lists are not supported: write a:6379,b:6379"}
	case yamlKey.MatchString(entry) && errors.Is(err, ErrScheme):
		return mistakeError{err, "missing port, or a YAML key: write a:6379,b:6379"}
	case hostOnly.MatchString(entry) && errors.Is(err, ErrScheme):
		return mistakeError{err, "missing port: write host:port, as in a:6379, or a URL such as redis://a"}
	case !errors.Is(err, ErrScheme), strings.Contains(entry, "://"):
		return err
	case strings.Contains(entry, "@"):
		return mistakeError{err, "a user name or password needs a URL: write redis://user:password@host:port"}
	case bareIPv6.MatchString(entry):
		return mistakeError{err, "an IPv6 address needs brackets and a port, as in [::1]:6379"}
	case bareOptions.MatchString(entry):
		return mistakeError{err, "a database number or option needs a URL: write redis://host:port/db?option=value"}
	}
	return err
}

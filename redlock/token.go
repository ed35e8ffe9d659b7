package redlock

import (
	"crypto/rand"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/quorumlock/quorumlock/fence"
)

// Who has a Config.Name puts it behind his tokens, after a space. To nodes, and to clients
// that know of no names, that is a token like any other: they compare the whole of it.

// maxName is how many bytes a name may have: it goes with every command.
const maxName = 128

func checkName(name string) error {
	switch {
	case len(name) > maxName:
		return invalidf("Config.Name has %d bytes: at most %d are allowed", len(name), maxName)
	case !utf8.ValidString(name), strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return invalidf("Config.Name is %q: want printable text, such as the host's name", name)
	case strings.TrimSpace(name) != name:
		return invalidf("Config.Name is %q: want it without spaces around it", name)
	}
	return nil
}

// withHolderName is a token with the name of its holder behind it.
func withHolderName(t Token, name string) Token {
	if name == "" {
		return t
	}
	return t + " " + Token(name)
}

// holderName is the name behind a token, "" if it has none.
func holderName(t Token) string {
	_, name, _ := strings.Cut(string(t), " ")
	if name == "" || isForeign(t) || checkName(name) != nil {
		return ""
	}
	return name
}

// isForeign reports whether a value that a key holds is no Token. Other programs' locks may
// hold any text, so the key is held all the same.
func isForeign(t Token) bool {
	id, _, _ := strings.Cut(string(t), " ") // the holder's name may be behind it
	return t != "" && (len(id) != 36 || uuid.Validate(id) != nil)
}

// errForeign: what a key holds was not written by this library.
var errForeign = errors.New("a value that no lock of this library has written, but the application or another program")

// newToken returns a random token. It avoids uuid.New, whose source of randomness
// an application can replace or pool.
func newToken() Token {
	return Token(uuid.Must(uuid.NewRandomFromReader(rand.Reader)).String())
}

var digest = regexp.MustCompile(`^[0-9a-f]{8}$`)

// checkToken says whether text can be a lease's token.
func checkToken(text string) error {
	switch {
	case text == "":
		return invalidf("the token is empty: want what Lease.HandOver has returned, or string(lease.Token())")
	case digest.MatchString(text):
		return invalidf("%q is only the digest of a token, as logs and JSON have it: want what Lease.HandOver has returned, or string(lease.Token())", text)
	case isForeign(Token(text)):
		return invalidf("the token is none, a text of %d bytes: want what Lease.HandOver has returned, or string(lease.Token())", len(text))
	}
	return nil
}

// formatHandOver is the text that a lease is handed over by: its fence, if it has one, and its
// token.
func formatHandOver(t Token, number fence.Token) string {
	if number == 0 {
		return string(t)
	}
	return strconv.FormatInt(int64(number), 10) + "/" + string(t)
}

// parseHandOver is what such a text, or a token alone, says. A fence of 0 is not known.
func parseHandOver(text string) (token string, number fence.Token) {
	digits, token, found := strings.Cut(text, "/")
	n, err := strconv.ParseInt(digits, 10, 64)
	if !found || err != nil || !fence.Token(n).Valid() {
		return text, 0
	}
	return token, fence.Token(n)
}

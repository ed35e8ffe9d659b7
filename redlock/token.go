package redlock

import (
	"crypto/rand"
	"errors"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// A Token is the secret that proves ownership of a lock, not a fencing token. It prints
// as a digest.
type Token = node.Token

// Config.Name is appended to the lock token after a space. Nodes and clients
// compare the whole value, so they need not know about names.

// maxName limits Config.Name, in bytes, because it is sent with every command.
const maxName = 128

// checkHolderName returns an error if name is not valid as Config.Name.
func checkHolderName(name string) error {
	switch {
	case len(name) > maxName:
		return invalidf("Config.Name has %d bytes: the limit is %d", len(name), maxName)
	case !utf8.ValidString(name), strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return invalidf("Config.Name is %q: must be printable text, such as a host name", name)
	case strings.TrimSpace(name) != name:
		return invalidf("Config.Name is %q: must not start or end with a space", name)
	}
	return nil
}

// withHolderName returns t with name appended, unless name is empty.
func withHolderName(t Token, name string) Token {
	if name == "" {
		return t
	}
	return t + " " + Token(name)
}

// holderName returns the holder's name in t, or "" if there is no valid name.
func holderName(t Token) string {
	_, name, _ := strings.Cut(string(t), " ")
	if name == "" || t == node.Readers || t == node.Reserved || isForeign(t) || checkHolderName(name) != nil {
		return ""
	}
	return name
}

// isForeign reports whether t, a value read from a node, is not in this
// package's token format. The key still counts as held, because other programs'
// locks can have any value.
func isForeign(t Token) bool {
	id, _, _ := strings.Cut(string(t), " ") // drop the holder's name
	return t != "" && (len(id) != 36 || uuid.Validate(id) != nil)
}

// errForeign describes a key whose value this package did not write.
var errForeign = errors.New("value is not a lock token (the key may belong to the application or another lock library)")

// newToken returns a random token. It avoids uuid.New, whose source of randomness
// an application can replace or pool.
func newToken() Token {
	return Token(uuid.Must(uuid.NewRandomFromReader(rand.Reader)).String())
}

var digest = regexp.MustCompile(`^[0-9a-f]{8}$`)

// checkToken returns an error if text is not a well-formed lock token.
func checkToken(text string) error {
	switch {
	case text == "":
		return invalidf("token is empty: pass the result of Lease.HandOver or string(lease.Token())")
	case digest.MatchString(text):
		return invalidf("%q is a token digest, as shown in logs and JSON: pass the result of Lease.HandOver or string(lease.Token())", text)
	case isForeign(Token(text)), strings.HasPrefix(text, uuid.Nil.String()): // see node.Reserved
		return invalidf("malformed token (%d bytes): pass the result of Lease.HandOver or string(lease.Token())", len(text))
	}
	return nil
}

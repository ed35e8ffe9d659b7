package node

import (
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
)

// A Token is the value that the nodes store in a lock's key. It proves
// ownership: anyone who knows it can extend or release the lock. It consists of
// a 36-character UUID (RFC 9562, version 4, with 122 bits from crypto/rand),
// followed by a space and the holder's Config.Name if that is set.
//
// Printing or logging a Token shows only its digest. Use string(token) to get
// the secret value.
type Token string

// Digest returns an identifier for the token that is safe to log: the first
// eight hexadecimal digits of its SHA-256 hash. It returns "" for an empty
// token.
func (t Token) Digest() string {
	if t == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(t))
	var text [8]byte
	hex.Encode(text[:], sum[:4])
	return string(text[:])
}

// String returns the digest, so that the token is not logged by accident.
func (t Token) String() string { return t.Digest() }

// GoString returns the digest, so that %#v does not reveal the token.
func (t Token) GoString() string { return t.Digest() }

// LogValue implements [slog.LogValuer]. It returns the digest.
func (t Token) LogValue() slog.Value { return slog.StringValue(t.Digest()) }

// MarshalText returns the digest, so that JSON output does not reveal the
// token.
func (t Token) MarshalText() ([]byte, error) { return []byte(t.Digest()), nil }

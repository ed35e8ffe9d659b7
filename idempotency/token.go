package idempotency

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
)

// A Token proves ownership of a record to a [Store]. Each claim uses a new
// token with at least 128 random bits. Tokens are only compared for equality.
// Printing a Token reveals it, so use [Token.Digest] in logs.
type Token string

// NewToken returns a new random Token, with which a caller claims a record and then proves that it owns it.
func NewToken() Token { return Token(rand.Text()) }

// Digest returns a short hash that identifies the token in logs and traces without revealing it.
func (t Token) Digest() string {
	sum := sha256.Sum256([]byte(t))
	return hex.EncodeToString(sum[:4])
}

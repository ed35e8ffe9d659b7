package idempotency

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"
)

// maxPart is the maximum length in bytes of a Key field. Three fully escaped
// fields still fit in a PostgreSQL index entry.
const maxPart = 255

// A Key identifies one operation across all of its retries. No field may be empty.
//
// A Key is not a lock key: many operations can compete for one lock, and a
// Key's record is typically kept for hours after any lease has expired.
type Key struct {
	// Operation names the kind of operation, such as "orders" or "POST /orders".
	Operation string

	// Principal identifies the user or tenant that made the request. It must be
	// authenticated by the server, not merely supplied by the client. Keys of
	// different principals never collide, even if they have the same Value.
	Principal string

	// Value is the identifier chosen by the client, such as the value of the Idempotency-Key header.
	Value string
}

// Validate returns an error wrapping [ErrInvalid] if any field of k is empty or longer than 255 bytes.
func (k Key) Validate() error {
	for _, part := range []struct{ name, text string }{
		{"Operation", k.Operation}, {"Principal", k.Principal}, {"Value", k.Value},
	} {
		if part.text == "" {
			return invalidf("Key.%s is empty", part.name)
		}
		if len(part.text) > maxPart {
			return invalidf("Key.%s has %d bytes: at most %d are allowed", part.name, len(part.text), maxPart)
		}
	}
	return nil
}

// String returns the key's stored form: its fields joined by colons, as in
// "orders:u1001:req-001". Spaces, bytes outside printable ASCII, and the
// characters "%:{}" are percent-encoded, so distinct keys have distinct strings
// and no field can act as a Redis Cluster hash tag.
func (k Key) String() string {
	b := make([]byte, 0, len(k.Operation)+len(k.Principal)+len(k.Value)+2)
	b = appendEscaped(b, k.Operation)
	b = appendEscaped(append(b, ':'), k.Principal)
	b = appendEscaped(append(b, ':'), k.Value)
	return string(b)
}

// Digest returns a stable hash of the key as 16 hexadecimal digits. It
// identifies the key in logs and traces without exposing client data.
func (k Key) Digest() string {
	sum := sha256.Sum256([]byte(k.String()))
	return hex.EncodeToString(sum[:8])
}

// ParseKey parses a key in the exact form returned by [Key.String]. For any
// other input, it returns an error wrapping [ErrInvalid].
func ParseKey(text string) (Key, error) {
	parts := strings.Split(text, ":")
	if len(parts) != 3 {
		return Key{}, invalidf("malformed key %q: want operation:principal:value", text)
	}
	for i, part := range parts {
		plain, err := url.PathUnescape(part)
		if err != nil {
			return Key{}, fmt.Errorf("%w: key field %q: %w", ErrInvalid, part, err)
		}
		parts[i] = plain
	}
	k := Key{parts[0], parts[1], parts[2]}
	if k.String() != text {
		return Key{}, invalidf("key %q is not in canonical form: want %q", text, k.String())
	}
	return k, k.Validate()
}

// appendEscaped appends part, a field of a Key, to b with the percent-encoding of [Key.String].
func appendEscaped(b []byte, part string) []byte {
	const digits = "0123456789ABCDEF"
	for i := range len(part) {
		c := part[i]
		if c <= ' ' || c > '~' || strings.IndexByte("%:{}", c) >= 0 {
			b = append(b, '%', digits[c>>4], digits[c&15])
		} else {
			b = append(b, c)
		}
	}
	return b
}

package idempotency

import (
	"crypto/aes"
	"crypto/cipher"
	"fmt"
)

// A Seal encrypts stored responses with AES-GCM. Each response is bound to its
// record's [Key], so an attacker with write access to the store cannot replay
// one client's response to another. A Seal is safe for concurrent use.
type Seal struct {
	first string                 // ID of the key used for encryption
	aeads map[string]cipher.AEAD // cipher for each key ID
}

// A SealKey is a named encryption key for a [Seal].
type SealKey struct {
	ID  string // name of 1 to 255 bytes, stored with each encrypted response
	Key []byte // AES key of 16, 24 or 32 bytes
}

// NewSeal returns a Seal that encrypts with first and decrypts with any of the given keys. It
// returns an error wrapping [ErrInvalid] if a key is invalid or two keys have the same ID.
//
// To rotate keys, deploy the new key in older to every instance. Then pass it as first, and keep
// the previous key in older until its records have expired. If a record's encryption key is
// missing, retries fail with [ErrNotReplayable] and the operation is not executed again.
func NewSeal(first SealKey, older ...SealKey) (*Seal, error) {
	s := &Seal{first: first.ID, aeads: map[string]cipher.AEAD{}}
	for _, k := range append([]SealKey{first}, older...) {
		if k.ID == "" || len(k.ID) > 255 {
			return nil, invalidf("SealKey.ID has %d bytes: want 1 to 255", len(k.ID))
		}
		if s.aeads[k.ID] != nil {
			return nil, invalidf("duplicate SealKey.ID %q", k.ID)
		}
		block, err := aes.NewCipher(k.Key)
		if err != nil {
			return nil, invalidf("SealKey.Key of %q has %d bytes: want 16, 24 or 32", k.ID, len(k.Key))
		}
		if s.aeads[k.ID], err = cipher.NewGCMWithRandomNonce(block); err != nil {
			return nil, fmt.Errorf("idempotency: initialize AES-GCM for SealKey %q: %w", k.ID, err)
		}
	}
	return s, nil
}

// seal encrypts plain for the record k. The result consists of the format byte,
// the length-prefixed key ID, and the nonce and ciphertext.
func (s *Seal) seal(k Key, plain []byte) []byte {
	b := append([]byte{sealed, byte(len(s.first))}, s.first...)
	return s.aeads[s.first].Seal(b, nil, plain, []byte(k.String()))
}

// open decrypts b, which seal returned for the record k. It fails if s is nil or lacks the key.
func (s *Seal) open(k Key, b []byte) ([]byte, error) {
	if len(b) < 2 || len(b) < 2+int(b[1]) {
		return nil, fmt.Errorf("%w: encrypted response is truncated", ErrNotReplayable)
	}
	end := 2 + int(b[1])
	id, rest := string(b[2:end]), b[end:]
	if s == nil || s.aeads[id] == nil {
		return nil, fmt.Errorf("%w: encryption key %q is not in Config.Seal", ErrNotReplayable, id)
	}
	plain, err := s.aeads[id].Open(nil, nil, rest, []byte(k.String()))
	if err != nil {
		return nil, fmt.Errorf("%w: decrypt with key %q: %w", ErrNotReplayable, id, err)
	}
	return plain, nil
}

// encodeResult returns the bytes to store for r under k, encrypted unless s is nil.
func (s *Seal) encodeResult(k Key, r Result) []byte {
	if s == nil {
		return r.encode()
	}
	return s.seal(k, r.encode())
}

// decodeResult parses the bytes b stored under k. If s is not nil, it rejects unencrypted data.
func (s *Seal) decodeResult(k Key, b []byte) (Result, error) {
	switch {
	case len(b) > 0 && b[0] == sealed:
		plain, err := s.open(k, b)
		if err != nil {
			return Result{}, err
		}
		return decodeResult(plain)
	case s != nil:
		return Result{}, fmt.Errorf("%w: Config.Seal is set but the stored response is not encrypted", ErrNotReplayable)
	}
	return decodeResult(b)
}

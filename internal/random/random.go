// Package random is the library's source of jitter and of other random choices.
//
// It reads package crypto/rand, as tokens do. Unlike the top-level functions of
// math/rand/v2, that can be seeded: one call to cryptotest.SetGlobalRandom makes all
// of the library's randomness repeatable in a test.
package random

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	"math/rand/v2"
)

type source struct{}

func (source) Uint64() uint64 {
	var b [8]byte
	cryptorand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// N returns a random number in [0, n). It panics if n is not positive.
func N[Int ~int64](n Int) Int { return Int(rand.New(source{}).Int64N(int64(n))) }

// Shuffle puts the elements of s in random order.
func Shuffle[E any](s []E) {
	rand.New(source{}).Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
}

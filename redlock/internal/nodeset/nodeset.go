// Package nodeset provides a set of a Locker's nodes, identified by index.
package nodeset

import "math/bits"

// A Set has one bit for each node. The zero Set is empty.
type Set uint16

// With returns s with node i added.
func (s Set) With(i int) Set { return s | 1<<i }

// Without returns s with node i removed.
func (s Set) Without(i int) Set { return s &^ (1 << i) }

// Has reports whether s contains node i.
func (s Set) Has(i int) bool { return s&(1<<i) != 0 }

// Len returns the number of nodes in s.
func (s Set) Len() int { return bits.OnesCount16(uint16(s)) }

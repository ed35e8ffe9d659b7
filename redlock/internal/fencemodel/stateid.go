package fencemodel

import "slices"

// A stateID encodes a state in 128 bits. States that differ only in the
// numbering of nodes and attempts have the same ID.
type stateID struct{ high, low uint64 }

// Bit widths of the fields of a stateID. Each attempt is encoded as a header:
// its phase, fence and floor. Each node is encoded as a column: its owner, its
// counter and its exchange with each attempt.
const (
	ownerBits   = 2
	counterBits = 4
	sendsBits   = 2
	phaseBits   = 3
	lossesBits  = 2
	headerBits  = phaseBits + 2*counterBits
)

// columnBits returns the number of bits that encode one node in a stateID.
func (m *Model) columnBits() int {
	return ownerBits + counterBits + m.Attempts*(sendsBits+counterBits)
}

func (m *Model) idBits() int {
	return lossesBits + m.Attempts*headerBits + m.Nodes*m.columnBits()
}

// push shifts k left by bits, and stores x in the low bits. pop undoes that, and returns x.
func (k *stateID) push(x uint64, bits int) {
	k.high = k.high<<bits | k.low>>(64-bits)
	k.low = k.low<<bits | x
}

func (k *stateID) pop(bits int) uint64 {
	x := k.low & (1<<bits - 1)
	k.low = k.low>>bits | k.high<<(64-bits)
	k.high >>= bits
	return x
}

func (k stateID) less(than stateID) bool {
	return k.high < than.high || k.high == than.high && k.low < than.low
}

func (k stateID) hash() uint64 {
	h := (k.high ^ k.low>>32 ^ k.low<<32) * 0x9e3779b97f4a7c15
	h = (h ^ h>>32 ^ k.low) * 0xd6e8feb86659fd93
	return h ^ h>>32
}

// header encodes the attempt's phase, fence and floor for a stateID.
func (at *attempt) header() uint64 {
	return uint64(at.phase)<<(2*counterBits) | uint64(at.fence)<<counterBits | uint64(at.floor)
}

// numberings lists the permutations of one, two and three attempts.
var numberings = [maxAttempts + 1][][]int{
	1: {{0}},
	2: {{0, 1}, {1, 0}},
	3: {{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}},
}

// canonicalID returns the ID that s shares with all equivalent states. It
// encodes s with the attempts sorted by header. If headers are equal, it tries
// each order and returns the smallest encoding.
func (m *Model) canonicalID(s *state) stateID {
	var headers [maxAttempts]uint64
	for a := range m.Attempts {
		headers[a] = s.attempts[a].header()
	}
	least := stateID{^uint64(0), ^uint64(0)}
	for _, order := range numberings[m.Attempts] {
		if !slices.IsSortedFunc(order, func(a, b int) int { return int(headers[a]) - int(headers[b]) }) {
			continue
		}
		if k := m.pack(s, order); k.less(least) {
			least = k
		}
	}
	return least
}

// pack encodes s with the attempts in the given order and the nodes sorted by
// column.
func (m *Model) pack(s *state, order []int) stateID {
	var number [maxAttempts + 1]uint64 // maps an attempt's token to its one-based position in order
	for i, a := range order {
		number[token(a)] = uint64(i + 1)
	}
	var columns [maxNodes]uint64
	for n := range m.Nodes {
		node := s.nodes[n]
		if node.Counter >= 1<<counterBits {
			panic("fencemodel: counter overflows counterBits")
		}
		column := number[node.Owner]<<counterBits | uint64(node.Counter)
		for _, a := range order {
			d := s.attempts[a].at[n]
			column = column<<(sendsBits+counterBits) | uint64(d.sends)<<counterBits | uint64(d.granted)
		}
		columns[n] = column
	}
	slices.Sort(columns[:m.Nodes])

	k := stateID{low: uint64(s.losses)}
	for _, a := range order {
		k.push(s.attempts[a].header(), headerBits)
	}
	for _, column := range columns[:m.Nodes] {
		k.push(column, m.columnBits())
	}
	return k
}

// unpack returns one of the equivalent states that have ID k.
func (m *Model) unpack(k stateID) state {
	var s state
	for n := m.Nodes - 1; n >= 0; n-- {
		for a := m.Attempts - 1; a >= 0; a-- {
			d := &s.attempts[a].at[n]
			d.granted = Counter(k.pop(counterBits))
			d.sends = uint8(k.pop(sendsBits))
		}
		s.nodes[n].Counter = Counter(k.pop(counterBits))
		s.nodes[n].Owner = Token(k.pop(ownerBits))
	}
	for a := m.Attempts - 1; a >= 0; a-- {
		at := &s.attempts[a]
		at.floor = Counter(k.pop(counterBits))
		at.fence = Counter(k.pop(counterBits))
		at.phase = phase(k.pop(phaseBits))
	}
	s.losses = uint8(k.pop(lossesBits))
	return s
}

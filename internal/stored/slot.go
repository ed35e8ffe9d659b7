package stored

import "strings"

// SlotCount is the number of slots in a Redis Cluster.
const SlotCount = 16384

// Slot returns the cluster slot of key: the low 14 bits of the CRC-16/XMODEM of its hash
// tag, or of the whole key if it has none.
func Slot(key string) int {
	hashed := key
	if HasHashTag(key) {
		_, rest, _ := strings.Cut(key, "{")
		hashed, _, _ = strings.Cut(rest, "}")
	}
	return int(updateCRC(0, hashed)) % SlotCount
}

// A key with braces but no hash tag, such as a}b, is hashed as a whole, and in general
// cannot serve as another name's tag. A name reaches that key's cluster slot by ending in
// octal digits that are chosen for their effect on the checksum.
const (
	zeroDigits    = "000000"
	digitsPattern = "[0-7][0-7][0-7][0-7][0-7][0-7]"
)

// slotBitDigits[i] is the change to those digits, by XOR, that flips only bit i of the slot.
// It is the same for all names, because the checksum is linear. queue.lua has a copy.
var slotBitDigits = [14]int{
	0o240607, 0o061230, 0o041324, 0o042553, 0o200233, 0o201162, 0o221743,
	0o041320, 0o001104, 0o041657, 0o240717, 0o061010, 0o041764, 0o240571,
}

// slotDigits returns the digits with which key+mark+":"+digits has the slot of key. key must
// have no hash tag, and mark no braces.
func slotDigits(key, mark string) (digits [len(zeroDigits)]byte) {
	sum := updateCRC(0, key)
	wrong := sum ^ updateCRC(updateCRC(sum, mark), ":"+zeroDigits)
	n := 0
	for i, change := range slotBitDigits {
		if wrong>>i&1 == 1 {
			n ^= change
		}
	}
	for i := len(digits) - 1; i >= 0; i, n = i-1, n/8 {
		digits[i] = '0' + byte(n%8)
	}
	return digits
}

// updateCRC adds text to a CRC-16/XMODEM checksum, whose low 14 bits are the cluster slot.
func updateCRC(sum uint16, text string) uint16 {
	for i := range len(text) {
		x := sum>>8 ^ uint16(text[i])
		x ^= x >> 4
		sum = sum<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return sum
}

package keyname

import (
	"fmt"
	"strings"
	"testing"
)

// keySlot returns the cluster slot of key, without using the code under test.
func keySlot(key string) int {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, found := strings.Cut(rest, "}"); found && tag != "" {
		key = tag
	}
	var sum uint16
	for _, b := range []byte(key) {
		sum ^= uint16(b) << 8
		for range 8 {
			sum = sum<<1 ^ (sum>>15)*0x1021
		}
	}
	return int(sum) % slotCount
}

func TestSlotDigitsWorkForEveryChecksum(t *testing.T) {
	for i := range 1 << 16 {
		key := fmt.Sprintf("{}%s", []byte{byte(i >> 8), byte(i)})
		for _, name := range []string{Counter(key), Queue(key)} {
			if got, want := keySlot(name), keySlot(key); got != want {
				t.Fatalf("%q is in slot %d, want %d", name, got, want)
			}
		}
	}
}
